package shop;

import static checks.Checks.equal;
import static checks.Checks.fails;
import static shop.Model.titles;

import checks.Checks;
import java.time.LocalDate;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.neo4j.driver.exceptions.TransientException;
import org.springframework.core.NestedRuntimeException;
import org.springframework.dao.DataIntegrityViolationException;
import org.springframework.dao.OptimisticLockingFailureException;
import org.springframework.data.domain.*;
import org.springframework.data.geo.Distance;
import org.springframework.data.geo.Metrics;
import org.springframework.data.neo4j.core.Neo4jClient;
import org.springframework.data.neo4j.core.transaction.Neo4jTransactionManager;
import org.neo4j.driver.Values;
import org.springframework.stereotype.Component;
import org.springframework.transaction.support.TransactionTemplate;
import shop.Model.*;
import shop.Repositories.*;

@Component
record ImperativeChecks(Books books, Authors authors, Topics topics, Neo4jClient client, Neo4jTransactionManager transactions) {
    int run() {
        client.query("CREATE CONSTRAINT FOR (a:Author) REQUIRE a.name IS UNIQUE").run();
        return Checks.run(
                this::reset, this::relationships, this::generatedIds, this::cycles, this::derivedQueries, this::paging,
                this::projections, this::optimisticLocking, this::concurrentUpdates, this::rollback);
    }

    void reset() {
        client.query("MATCH (n) DETACH DELETE n").run();
        books.saveAll(Model.catalogue());
    }

    Book emma() {
        return books.findById("Emma").orElseThrow();
    }

    void relationships() {
        var book = emma();
        equal("Austen", book.author.name);
        equal(Map.of("EUR", 9.5), book.prices);
        equal(Set.of("Signed"), book.labels);
        equal(true, book.reviews.removeIf(review -> review.stars == 2));
        book.reviews.get(0).stars = 4;
        book.reviews.add(new Review(3, new Reader("Cy")));
        book.labels = Set.of("Used");
        books.save(book);
        equal(List.of("Ada4", "Cy3"), emma().reviews.stream().map(review -> review.reader.name + review.stars).sorted().toList());
        equal(Set.of("Used"), emma().labels);
        equal(2L, authors.count());
    }

    void generatedIds() {
        var author = authors.save(new Author("Evans", null, null));
        author.name = "Eliot";
        equal(author.id, authors.save(author).id);
        equal("Eliot", authors.findById(author.id).orElseThrow().name);
        authors.deleteById(author.id);
        equal(false, authors.existsById(author.id));
    }

    void cycles() {
        var sea = new Topic("sea");
        var ships = new Topic("ships");
        sea.related.add(ships);
        ships.related.add(sea);
        var loaded = topics.findById(topics.save(sea).id).orElseThrow();
        equal("ships", loaded.related.get(0).name);
        equal(sea.id, loaded.related.get(0).related.get(0).id);
        loaded.related.clear();
        topics.save(loaded);
        equal(List.of(), topics.findById(sea.id).orElseThrow().related);
        equal(2L, topics.count());
    }

    void derivedQueries() {
        equal("Kokoro Botchan", titles(books.findByAuthorNameOrderByYearDesc("Sōseki")));
        equal("Persuasion", titles(books.findByYearBetweenAndTitleContainingIgnoreCase(1800, 1900, "O")));
        equal("Botchan Emma", titles(books.findByTitleLikeOrTitleInOrderByTitle("tch", List.of("Emma"))));
        equal("Emma", titles(books.findByTagsIsNotEmpty()));
        equal("Emma", titles(books.findByReviewsStarsGreaterThan(4)));
        equal("Austen", authors.findByBornBefore(LocalDate.of(1800, 1, 1)).name);
        var nearby = authors.findByHomeNear(Values.point(4326, 139.6, 35.4).asPoint(), new Distance(50, Metrics.KILOMETERS));
        equal(List.of("Sōseki"), nearby.stream().map(author -> author.name).toList());
        equal(1L, authors.count(Example.of(new Author("Austen", null, null))));
        equal(true, books.existsByYear(1815));
        equal(2L, books.deleteByYearLessThan(1900));
        equal(false, books.existsByYear(1815));
    }

    void paging() {
        var page = books.findAll(PageRequest.of(1, 2, Sort.by("title")));
        equal("Kokoro Persuasion", titles(page));
        equal(4L, page.getTotalElements());
        var slice = books.findByYearGreaterThan(1815, PageRequest.of(0, 2, Sort.by("year")));
        equal("Persuasion Botchan", titles(slice));
        equal(true, slice.hasNext());
        var window = books.findTop3ByOrderByYear(ScrollPosition.keyset());
        equal("Emma Persuasion Botchan", titles(window));
        equal("Kokoro", titles(books.findTop3ByOrderByYear(window.positionAt(2))));
        var custom = books.writtenBy("Austen", PageRequest.of(1, 1, Sort.by("b.year")));
        equal("Persuasion", titles(custom));
        equal(2, custom.getTotalPages());
    }

    void projections() {
        equal(new Edition("Kokoro", 1914), books.findByYear(1914, Edition.class));
        equal("Sōseki", books.findByYear(1914, Cover.class).getAuthor().getName());
    }

    void optimisticLocking() {
        var stale = emma();
        equal(stale.version + 1, books.save(emma()).version);
        fails(OptimisticLockingFailureException.class, () -> books.save(stale));
        fails(OptimisticLockingFailureException.class, () -> books.delete(stale));
        books.delete(emma());
        equal(3L, books.count());
    }

    void concurrentUpdates() {
        var sellers = Stream.generate(() -> CompletableFuture.runAsync(this::sellThree, task -> new Thread(task).start()));
        sellers.limit(3).toList().forEach(CompletableFuture::join);
        equal(9, emma().sold);
    }

    void sellThree() {
        for (int sold = 0; sold < 3; ) {
            var book = emma();
            book.sold++;
            try {
                books.save(book);
                sold++;
            } catch (OptimisticLockingFailureException conflict) {
                // Another seller was first.
            } catch (NestedRuntimeException error) {
                // It committed after this transaction had read the book's labels.
                if (!error.contains(TransientException.class)) {
                    throw error;
                }
            }
        }
    }

    void rollback() {
        fails(DataIntegrityViolationException.class, () -> new TransactionTemplate(transactions).executeWithoutResult(status -> {
            books.deleteAll();
            equal(0L, books.count());
            authors.save(new Author("Austen", null, null));
        }));
        equal(4L, books.count());
    }
}
