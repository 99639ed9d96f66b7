package checks;

import java.io.IOException;
import java.util.Map;
import java.util.function.Consumer;
import java.util.function.Predicate;
import java.util.stream.Stream;
import org.neo4j.driver.exceptions.Neo4jException;

/** The workload of the failover test, which describes the output. */
public final class Writers {
    /** Runs each writer on a thread until standard input closes. An unexpected error exits with 1. */
    public static void run(Map<String, Consumer<String>> writers, Predicate<Throwable> isRefusal) throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        writers.forEach((name, write) -> new Thread(() -> keepWriting(name, write, isRefusal)).start());
        System.in.readAllBytes();
        Runtime.getRuntime().halt(0);
    }

    private static void keepWriting(String name, Consumer<String> write, Predicate<Throwable> isRefusal) {
        for (int number = 0; ; number++) {
            var id = System.getenv("PROGRAM") + "/" + name + "/" + number;
            try {
                Thread.sleep(200);
                write.accept(id);
                System.out.println("acknowledged " + id);
            } catch (RuntimeException | InterruptedException error) {
                var causes = Stream.<Throwable>iterate(error, cause -> cause != null, Throwable::getCause);
                if (causes.noneMatch(isRefusal.or(Writers::isInDoubt))) {
                    throw new AssertionError(id, error);
                }
                System.out.println("failed " + id + " " + error);
            }
        }
    }

    private static boolean isInDoubt(Throwable error) {
        return error instanceof Neo4jException failure && failure.code().endsWith(".TransactionCommitFailed");
    }
}
