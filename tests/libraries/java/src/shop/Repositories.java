package shop;

import java.time.LocalDate;
import java.util.List;
import org.springframework.data.domain.*;
import org.springframework.data.geo.Distance;
import org.springframework.data.neo4j.repository.Neo4jRepository;
import org.springframework.data.neo4j.repository.ReactiveNeo4jRepository;
import org.springframework.data.neo4j.repository.query.Query;
import org.neo4j.driver.types.Point;
import reactor.core.publisher.Flux;
import reactor.core.publisher.Mono;
import shop.Model.*;

public interface Repositories {
    interface Books extends Neo4jRepository<Book, String> {
        List<Book> findByAuthorNameOrderByYearDesc(String name);

        List<Book> findByYearBetweenAndTitleContainingIgnoreCase(int from, int to, String part);

        List<Book> findByTitleLikeOrTitleInOrderByTitle(String pattern, List<String> titles);

        List<Book> findByTagsIsNotEmpty();

        List<Book> findByReviewsStarsGreaterThan(int stars);

        boolean existsByYear(int year);

        long deleteByYearLessThan(int year);

        Slice<Book> findByYearGreaterThan(int year, Pageable page);

        Window<Book> findTop3ByOrderByYear(ScrollPosition position);

        <T> T findByYear(int year, Class<T> projection);

        @Query(value = "MATCH (b:Book)<-[w:WROTE]-(a {name: $name}) RETURN b, collect(w), collect(a)"
                        + " :#{orderBy(#pageable)} SKIP $skip LIMIT $limit",
                countQuery = "MATCH (b:Book)<-[:WROTE]-({name: $name}) RETURN count(b)")
        Page<Book> writtenBy(String name, Pageable pageable);
    }

    interface Authors extends Neo4jRepository<Author, String> {
        Author findByBornBefore(LocalDate day);

        List<Author> findByHomeNear(Point place, Distance distance);
    }

    interface Topics extends Neo4jRepository<Topic, Long> {}

    interface Orders extends Neo4jRepository<Order, String> {}

    interface ReactiveBooks extends ReactiveNeo4jRepository<Book, String> {
        Flux<Book> findByAuthorName(String name, Pageable page);

        Mono<Cover> findByYear(int year);
    }

    interface ReactiveTopics extends ReactiveNeo4jRepository<Topic, Long> {}

    interface ReactiveOrders extends ReactiveNeo4jRepository<Order, String> {}
}
