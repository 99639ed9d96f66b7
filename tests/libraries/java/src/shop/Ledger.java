package shop;

import static checks.Checks.equal;

import java.util.concurrent.atomic.AtomicInteger;
import org.springframework.data.neo4j.core.Neo4jClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import shop.Repositories.Books;

/** Transactional methods that rely on write locks. Each pauses, so that concurrent calls overlap. */
@Service
@Transactional("transactionManager")
public class Ledger {
    static final int PAUSE_MS = 50;
    private static final int LONG_PAUSE_MS = 300;

    private final Neo4jClient client;
    private final Books books;

    Ledger(Neo4jClient client, Books books) {
        this.client = client;
        this.books = books;
    }

    /** Returns the counter's new value. */
    public long lockReadAndWrite() {
        lock("(n:Counter)");
        long next = number("MATCH (n:Counter) RETURN n.v") + 1;
        pause(PAUSE_MS);
        client.query("MATCH (n:Counter) SET n.v = $next").bind(next).to("next").run();
        return next;
    }

    /** Returns the counter's new value. */
    public long incrementSlowly() {
        long next = number("MATCH (n:Counter) SET n.v = n.v + 1 RETURN n.v");
        pause(LONG_PAUSE_MS);
        return next;
    }

    /** Returns the number of nodes created: the post, and the tag if it was new. */
    public long postWithTag(long tag) {
        var summary = client.query("MERGE (t:Tag {id: $tag}) CREATE (:Post)-[:TAGGED]->(t)").bind(tag).to("tag").run();
        pause(PAUSE_MS);
        return summary.counters().nodesCreated();
    }

    /** Returns the number of copies sold so far. */
    public long lockLoadAndSave() {
        lock("(n:Book {title: 'Emma'})");
        var book = books.findById("Emma").orElseThrow();
        book.sold++;
        pause(PAUSE_MS);
        return books.save(book).sold;
    }

    /** The example of docs/use/transactions.md. */
    public void sell(String title) {
        client.query("MATCH (b:Book {title: $title}) SET b._lock = true REMOVE b._lock").bind(title).to("title").run();
        var book = books.findById(title).orElseThrow();
        book.sold++;
        books.save(book);
    }

    /** Changes no data. Returns the number of callers that held the lock on entry, this one included. */
    public long workUnderLock(AtomicInteger holders) {
        lock("(n:Counter)");
        int count = holders.incrementAndGet();
        pause(PAUSE_MS);
        holders.decrementAndGet();
        return count;
    }

    private void lock(String pattern) {
        client.query("MATCH " + pattern + " SET n._lock = true REMOVE n._lock").run();
    }

    private long number(String statement) {
        return client.query(statement).fetchAs(Long.class).one().orElseThrow();
    }

    static void pause(int milliseconds) {
        equal(true, TransactionSynchronizationManager.isActualTransactionActive());
        try {
            Thread.sleep(milliseconds);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }
    }
}
