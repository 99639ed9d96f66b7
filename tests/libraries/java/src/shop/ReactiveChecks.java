package shop;

import static checks.Checks.equal;
import static checks.Checks.fails;
import static shop.Model.titles;

import checks.Checks;
import java.util.List;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.data.domain.PageRequest;
import org.springframework.data.domain.Sort;
import org.springframework.data.neo4j.core.ReactiveNeo4jClient;
import org.springframework.data.neo4j.core.transaction.ReactiveNeo4jTransactionManager;
import org.springframework.stereotype.Component;
import org.springframework.transaction.reactive.TransactionalOperator;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import shop.Model.*;
import shop.Repositories.*;

@Component
record ReactiveChecks(
        ReactiveBooks books, ReactiveTopics topics, ReactiveNeo4jClient client, ReactiveNeo4jTransactionManager transactions) {
    int run() {
        return Checks.run(
                this::reset, this::queries, this::cycles, this::optimisticLocking, this::rollback, this::nestedFlatMap,
                this::cancellation);
    }

    void reset() {
        client.query("MATCH (n) DETACH DELETE n").run().block();
        Flux.fromIterable(Model.catalogue()).concatMap(books::save).blockLast();
    }

    <T> List<T> inTransaction(Flux<T> work) {
        return TransactionalOperator.create(transactions).transactional(work).collectList().block();
    }

    void queries() {
        equal(List.of(2, 5), books.findById("Emma").block().reviews.stream().map(review -> review.stars).sorted().toList());
        equal("Kokoro", titles(books.findByAuthorName("Sōseki", PageRequest.of(1, 1, Sort.by("year"))).toIterable()));
        equal("Austen", books.findByYear(1817).block().getAuthor().getName());
    }

    void cycles() {
        var root = new Topic("all");
        for (int number = 0; number < 20; number++) {
            var topic = new Topic("topic " + number);
            topic.related.add(root);
            root.related.add(topic);
        }
        equal(20, topics.save(root).flatMap(saved -> topics.findById(saved.id)).block().related.size());
        equal(21L, topics.count().block());
    }

    void optimisticLocking() {
        var stale = books.findById("Kokoro").block();
        equal(stale.version + 1, books.findById("Kokoro").flatMap(books::save).block().version);
        fails(OptimisticLockingFailureException.class, () -> books.save(stale).block());
    }

    void rollback() {
        var abandoned = books.deleteAll().then(books.count()).flatMapMany(left -> Mono.error(new IllegalStateException(left + " left")));
        equal("0 left", fails(IllegalStateException.class, () -> inTransaction(abandoned)).getMessage());
        equal(4L, books.count().block());
    }

    /** flatMap runs up to 256 statements of one transaction before it has read their results. */
    void nestedFlatMap() {
        inTransaction(Flux.range(0, 300).flatMap(number -> topics.save(new Topic("topic " + number))));
        var names = client.query("MATCH (t:Topic) RETURN t.name").fetchAs(String.class).all();
        var authors = inTransaction(names.flatMap(name -> books.findByYear(1815)
                .flatMap(cover -> books.findById(cover.getTitle()))
                .map(book -> book.author.name)));
        equal(300L, authors.stream().filter("Austen"::equals).count());
    }

    void cancellation() {
        var numbers = client.query("UNWIND range(1, 100000) AS n RETURN n").fetchAs(Long.class).all();
        equal(List.of(1L, 2L, 3L, 4L), inTransaction(numbers.limitRate(2).take(3).concatWith(books.count())));
    }
}
