package shop;

import static shop.Ledger.PAUSE_MS;
import static shop.Ledger.pause;

import java.time.LocalDate;
import java.util.UUID;
import org.springframework.data.neo4j.core.Neo4jClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import shop.Model.Book;
import shop.Model.Topic;
import shop.Repositories.Authors;
import shop.Repositories.Books;
import shop.Repositories.Topics;

/** Transactional methods that read before they lock. Each pauses, so that concurrent calls overlap. */
@Service
@Transactional("transactionManager")
public class Shopfront {
    static final long NO_JOB = 0;
    private static final LocalDate ONLY_AUSTEN = LocalDate.of(1800, 1, 1);

    private final Neo4jClient client;
    private final Authors authors;
    private final Books books;
    private final Topics topics;

    Shopfront(Neo4jClient client, Authors authors, Books books, Topics topics) {
        this.client = client;
        this.authors = authors;
        this.books = books;
        this.topics = topics;
    }

    /** An author has no version, so the last writer wins. Returns {@code number}, which is the new name. */
    public long renameAuthor(long number) {
        var author = authors.findByBornBefore(ONLY_AUSTEN);
        pause(PAUSE_MS);
        author.name = Long.toString(number);
        authors.save(author);
        return number;
    }

    /** Saves a new book, and with it the author that all callers have loaded. Returns the book's version. */
    public long publish(long year) {
        var book = new Book(UUID.randomUUID().toString(), (int) year);
        book.author = authors.findByBornBefore(ONLY_AUSTEN);
        pause(PAUSE_MS);
        return books.save(book).version;
    }

    /** Loads a topic with its relationships, and saves it with one more. Returns their number. */
    public long addSubtopic(long id) {
        var topic = topics.findById(id).orElseThrow();
        topic.related.add(new Topic("subtopic"));
        pause(PAUSE_MS);
        return topics.save(topic).related.size();
    }

    /** Returns the number of likes, with the new one. */
    public long likeAndCount() {
        client.query("MATCH (b:Book {title: 'Emma'}) CREATE (:Fan)-[:LIKES]->(b)").run();
        pause(PAUSE_MS);
        return client.query("MATCH (:Fan)-[:LIKES]->(:Book {title: 'Emma'}) RETURN count(*)")
                .fetchAs(Long.class).one().orElseThrow();
    }

    /** Finds the first open job, locks it and checks it again, until it has one. Returns its id. */
    public long takeJob() {
        while (true) {
            long id = client.query("MATCH (j:Job) WHERE j.takers = 0 RETURN j.id ORDER BY j.id LIMIT 1")
                    .fetchAs(Long.class).one().orElse(NO_JOB);
            if (id == NO_JOB) {
                return NO_JOB;
            }
            pause(PAUSE_MS);
            onJob(id, "SET j._lock = true REMOVE j._lock").run();
            if (onJob(id, "RETURN j.takers").fetchAs(Long.class).one().orElseThrow() == 0) {
                onJob(id, "SET j.takers = j.takers + 1").run();
                return id;
            }
        }
    }

    /** A book has a {@code @Version}, so this fails if another sale came between. Returns the copies sold. */
    public long sell(String title) {
        var book = books.findById(title).orElseThrow();
        book.sold++;
        pause(PAUSE_MS);
        return books.save(book).sold;
    }

    private Neo4jClient.RunnableSpec onJob(long id, String clauses) {
        return client.query("MATCH (j:Job {id: $id}) " + clauses).bind(id).to("id");
    }
}
