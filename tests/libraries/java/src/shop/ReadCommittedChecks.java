package shop;

import static checks.Checks.equal;
import static shop.LockingChecks.CALLS;
import static shop.LockingChecks.EACH_COUNT_ONCE;
import static shop.LockingChecks.ROUNDS;
import static shop.LockingChecks.concurrently;

import checks.Checks;
import java.util.Collections;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import java.util.stream.LongStream;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.dao.TransientDataAccessResourceException;
import org.springframework.data.neo4j.core.Neo4jClient;
import org.springframework.stereotype.Component;
import shop.Model.Topic;
import shop.Repositories.Topics;

/**
 * Concurrent calls of {@code @Transactional} methods that do not lock first. Nothing retries them, and under read
 * committed only a {@code @Version} may fail one.
 */
@Component
record ReadCommittedChecks(Shopfront shop, LockingChecks locking, Topics topics, Neo4jClient client) {
    private static final long STALE = 0;
    private static final long DEADLOCKED = -1;
    /** Neo4j deadlocks when it saves one book concurrently. Kotoba must not. */
    private static final boolean SALES_MAY_DEADLOCK = System.getenv("SALES_MAY_DEADLOCK") != null;

    int run() {
        return Checks.run(
                locking::reset, this::loadAndSave, this::saveWithSharedAuthor, this::loadAndSaveWithRelationships,
                this::createAndCount, this::queue, () -> versioned("Kokoro"), () -> versioned("Emma"));
    }

    void loadAndSave() {
        var names = new AtomicLong();
        equal(EACH_COUNT_ONCE, concurrently(round -> shop.renameAuthor(names.incrementAndGet())));
        long name = number("MATCH (a:Author)-[:WROTE]->({title: 'Emma'}) RETURN toInteger(a.name)");
        equal(true, name > CALLS - LockingChecks.THREADS);
    }

    void saveWithSharedAuthor() {
        concurrently(round -> shop.publish(2000 + round));
        equal(CALLS, number("MATCH (:Author {name: 'Austen'})-[:WROTE]->(b) WHERE b.year >= 2000 RETURN count(b)"));
        equal(2L, number("MATCH (a:Author) RETURN count(a)"));
    }

    /** A save deletes the relationships that its caller has not loaded, so each round keeps at least one. */
    void loadAndSaveWithRelationships() {
        long id = topics.save(new Topic("root")).id;
        concurrently(round -> shop.addSubtopic(id));
        equal(CALLS, number("MATCH (t:Topic {name: 'subtopic'}) RETURN count(t)"));
        equal(true, number("MATCH (:Topic)-[:SEE]->(t) RETURN count(DISTINCT t)") >= ROUNDS);
    }

    void createAndCount() {
        var counts = concurrently(round -> shop.likeAndCount() - round * LockingChecks.THREADS);
        equal(List.of(), counts.stream().filter(count -> count < 1 || count > LockingChecks.THREADS).toList());
        equal(CALLS, number("MATCH ()-[l:LIKES]->() RETURN count(l)"));
    }

    void queue() {
        client.query("UNWIND range(1, $jobs) AS id CREATE (:Job {id: id, takers: 0})").bind(CALLS).to("jobs").run();
        equal(EACH_COUNT_ONCE, concurrently(round -> shop.takeJob()));
        equal(CALLS, number("MATCH (j:Job {takers: 1}) RETURN count(j)"));
    }

    /** No round has only stale sales, and no sale is lost. */
    void versioned(String title) {
        var outcomes = concurrently(round -> trySelling(title));
        var sales = outcomes.stream().filter(sold -> sold > 0).toList();
        int stale = Collections.frequency(outcomes, STALE);
        int deadlocked = Collections.frequency(outcomes, DEADLOCKED);
        System.out.printf("%s: %d sold, %d stale, %d deadlocked%n", title, sales.size(), stale, deadlocked);
        equal(true, sales.size() + deadlocked >= ROUNDS);
        equal(LongStream.rangeClosed(1, sales.size()).boxed().toList(), sales);
        equal((long) sales.size(), number("MATCH (b:Book) RETURN sum(b.sold)"));
    }

    private long trySelling(String title) {
        try {
            return shop.sell(title);
        } catch (OptimisticLockingFailureException stale) {
            return STALE;
        } catch (TransientDataAccessResourceException error) {
            if (SALES_MAY_DEADLOCK && error.getMessage().contains("DeadlockDetected")) {
                return DEADLOCKED;
            }
            throw error;
        }
    }

    private long number(String statement) {
        return client.query(statement).fetchAs(Long.class).one().orElseThrow();
    }
}
