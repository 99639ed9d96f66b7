package shop;

import static checks.Checks.equal;

import checks.Checks;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.LongUnaryOperator;
import java.util.stream.LongStream;
import java.util.stream.Stream;
import org.springframework.data.neo4j.core.Neo4jClient;
import org.springframework.stereotype.Component;
import shop.Repositories.Books;

/** Concurrent calls of {@code @Transactional} methods. Nothing retries them, and none may fail. */
@Component
record LockingChecks(Ledger ledger, Books books, Neo4jClient client) {
    static final int THREADS = 4;
    static final int ROUNDS = 4;
    static final long CALLS = THREADS * ROUNDS;
    static final List<Long> EACH_COUNT_ONCE = LongStream.rangeClosed(1, CALLS).boxed().toList();

    int run() {
        client.query("CREATE CONSTRAINT IF NOT EXISTS FOR (t:Tag) REQUIRE t.id IS UNIQUE").run();
        client.query("CALL db.awaitIndexes()").run();
        return Checks.run(
                this::reset, this::lockReadAndWrite, this::mergeOfOneKey, this::slowIncrements, this::lockLoadAndSave,
                this::documentedSale, this::mutualExclusion);
    }

    void reset() {
        client.query("MATCH (n) DETACH DELETE n").run();
        client.query("CREATE (:Counter {v: 0})").run();
        books.saveAll(Model.catalogue());
    }

    void lockReadAndWrite() {
        equal(EACH_COUNT_ONCE, concurrently(round -> ledger.lockReadAndWrite()));
        equal(List.of(CALLS), numbers("MATCH (n:Counter) RETURN n.v"));
    }

    void mergeOfOneKey() {
        equal(CALLS + ROUNDS, concurrently(ledger::postWithTag).stream().reduce(0L, Long::sum));
        var posts = numbers("MATCH (t:Tag) RETURN COUNT { (:Post)-[:TAGGED]->(t) }");
        equal(Collections.nCopies(ROUNDS, (long) THREADS), posts);
    }

    void slowIncrements() {
        equal(EACH_COUNT_ONCE, concurrently(round -> ledger.incrementSlowly()));
        equal(List.of(CALLS), numbers("MATCH (n:Counter) RETURN n.v"));
    }

    void lockLoadAndSave() {
        equal(EACH_COUNT_ONCE, concurrently(round -> ledger.lockLoadAndSave()));
        equal(List.of(CALLS), numbers("MATCH (b:Book {title: 'Emma'}) RETURN b.sold"));
    }

    void documentedSale() {
        concurrently(round -> {
            ledger.sell("Emma");
            return round;
        });
        equal(List.of(CALLS), numbers("MATCH (b:Book {title: 'Emma'}) RETURN b.sold"));
    }

    void mutualExclusion() {
        var holders = new AtomicInteger();
        equal(Collections.nCopies((int) CALLS, 1L), concurrently(round -> ledger.workUnderLock(holders)));
    }

    List<Long> numbers(String statement) {
        return List.copyOf(client.query(statement).fetchAs(Long.class).all());
    }

    /** In each round, calls {@code method} with the round's number on every thread. Returns the sorted results. */
    static List<Long> concurrently(LongUnaryOperator method) {
        var results = new ArrayList<Long>();
        var failures = new ArrayList<Throwable>();
        for (long round : LongStream.range(0, ROUNDS).toArray()) {
            var calls = Stream.generate(
                    () -> CompletableFuture.supplyAsync(() -> method.applyAsLong(round), task -> new Thread(task).start()));
            for (var call : calls.limit(THREADS).toList()) {
                try {
                    results.add(call.join());
                } catch (CompletionException error) {
                    failures.add(error.getCause());
                }
            }
        }
        if (!failures.isEmpty()) {
            throw new AssertionError(failures.size() + " of " + CALLS + " calls failed", failures.get(0));
        }
        return results.stream().sorted().toList();
    }
}
