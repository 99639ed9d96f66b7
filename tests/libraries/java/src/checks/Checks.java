package checks;

import java.util.Objects;

/** Assertions, and a runner that reports every failed check. */
public final class Checks {
    public static void equal(Object expected, Object actual) {
        if (!Objects.deepEquals(expected, actual)) {
            throw new AssertionError("expected " + expected + ", but got " + actual);
        }
    }

    public static <T extends Throwable> T fails(Class<T> expected, Runnable action) {
        try {
            action.run();
        } catch (RuntimeException error) {
            if (expected.isInstance(error)) {
                return expected.cast(error);
            }
            throw error;
        }
        throw new AssertionError("expected " + expected.getName());
    }

    /** Runs each check after {@code reset}, and returns the number of failures. */
    public static int run(Runnable reset, Runnable... checks) {
        int failures = 0;
        for (var check : checks) {
            try {
                reset.run();
                check.run();
            } catch (RuntimeException | AssertionError error) {
                error.printStackTrace();
                failures++;
            }
        }
        return failures;
    }
}
