package shop;

import java.time.LocalDate;
import java.util.*;
import org.springframework.data.annotation.Version;
import org.springframework.data.neo4j.core.schema.*;
import org.neo4j.driver.Values;
import org.neo4j.driver.types.Point;

/** The entities of a bookshop. They differ in their kind of id, since each kind has its own statements. */
public interface Model {
    @Node("Book")
    class Book {
        @Id String title;
        @Version Long version;
        int year;
        int sold;
        List<String> tags = List.of();
        @DynamicLabels Set<String> labels = new HashSet<>();
        @CompositeProperty Map<String, Double> prices = new HashMap<>();
        @Relationship(type = "WROTE", direction = Relationship.Direction.INCOMING) Author author;
        @Relationship("REVIEWED_BY") List<Review> reviews = new ArrayList<>();

        Book(String title, int year) {
            this.title = title;
            this.year = year;
        }
    }

    @Node({"Author", "Person"})
    class Author {
        @Id @GeneratedValue String id;
        String name;
        LocalDate born;
        Point home;

        Author(String name, LocalDate born, Point home) {
            this.name = name;
            this.born = born;
            this.home = home;
        }
    }

    @RelationshipProperties
    class Review {
        @RelationshipId String id;
        int stars;
        @TargetNode Reader reader;

        Review(int stars, Reader reader) {
            this.stars = stars;
            this.reader = reader;
        }
    }

    @Node("Reader")
    class Reader {
        @Id @GeneratedValue UUID id;
        String name;

        Reader(String name) {
            this.name = name;
        }
    }

    /** A cyclic model, which Spring Data loads level by level. */
    @Node("Topic")
    class Topic {
        @Id @GeneratedValue Long id;
        String name;
        @Relationship("SEE") List<Topic> related = new ArrayList<>();

        Topic(String name) {
            this.name = name;
        }
    }

    @Node("Order")
    record Order(@Id String id, @Relationship("BILLED") Invoice invoice) {}

    @Node("Invoice")
    record Invoice(@Id String id) {}

    record Edition(String title, int year) {}

    interface Cover {
        String getTitle();

        Name getAuthor();

        interface Name {
            String getName();
        }
    }

    static List<Book> catalogue() {
        var austen = new Author("Austen", LocalDate.of(1775, 12, 16), Values.point(4326, -1.0, 51.1).asPoint());
        var soseki = new Author("Sōseki", LocalDate.of(1867, 2, 9), Values.point(4326, 139.7, 35.7).asPoint());
        var books = List.of(
                new Book("Emma", 1815), new Book("Persuasion", 1817), new Book("Botchan", 1906), new Book("Kokoro", 1914));
        books.forEach(book -> book.author = book.year < 1900 ? austen : soseki);
        var emma = books.get(0);
        emma.tags = List.of("comedy", "village");
        emma.labels.add("Signed");
        emma.prices.put("EUR", 9.5);
        emma.reviews.addAll(List.of(new Review(5, new Reader("Ada")), new Review(2, new Reader("Bo"))));
        return books;
    }

    static String titles(Iterable<Book> books) {
        var titles = new StringJoiner(" ");
        books.forEach(book -> titles.add(book.title));
        return titles.toString();
    }
}
