package driver;

import static checks.Checks.equal;
import static checks.Checks.fails;

import checks.Checks;
import checks.Writers;
import java.io.File;
import java.io.IOException;
import java.time.*;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.LongStream;
import org.neo4j.driver.*;
import org.neo4j.driver.Record;
import org.neo4j.driver.async.AsyncSession;
import org.neo4j.driver.async.ResultCursor;
import org.neo4j.driver.exceptions.AuthenticationException;
import org.neo4j.driver.exceptions.ClientException;
import org.neo4j.driver.exceptions.SecurityException;
import org.neo4j.driver.summary.QueryType;

/** A program for Neo4j's Java driver. */
public class Main {
    static final String URL = "neo4j://" + System.getenv("ADDRESS");
    static final AuthToken LOGIN = AuthTokens.basic(System.getenv("USERNAME"), System.getenv("PASSWORD"));
    static final Config TLS = Config.builder()
            .withEncryption()
            .withTrustStrategy(Config.TrustStrategy.trustCustomCertificateSignedBy(new File(System.getenv("CA_FILE"))))
            .build();
    static final Driver DRIVER = GraphDatabase.driver(URL, LOGIN, TLS);

    public static void main(String[] arguments) throws IOException {
        if (arguments[0].equals("write")) {
            Writers.run(
                    Map.of("home", id -> order(SessionConfig.defaultConfig(), id),
                            "named", id -> order(SessionConfig.forDatabase("neo4j"), id)),
                    error -> false);
        }
        System.exit(Checks.run(
                () -> query("MATCH (n) DETACH DELETE n", Map.of()),
                Main::values, Main::paths, Main::bookmarks, Main::retries, Main::rollback, Main::streams,
                Main::summaries, Main::errors, Main::security));
    }

    static void order(SessionConfig config, String id) {
        try (var session = DRIVER.session(config)) {
            session.executeWriteWithoutResult(tx -> {
                tx.run("MERGE (:Order {id: $id})", Map.of("id", id));
                tx.run("MATCH (o:Order {id: $id}) MERGE (o)-[:BILLED]->(:Invoice {id: $id})", Map.of("id", id));
            });
        }
    }

    static List<Record> query(String statement, Map<String, Object> parameters) {
        return DRIVER.executableQuery(statement).withParameters(parameters).execute().records();
    }

    static Value scalar(String statement) {
        return query(statement, Map.of()).get(0).get(0);
    }

    /** Each value is also compared with a literal, so that encoding and decoding errors cannot cancel out. */
    static void values() {
        var repeatedHour = ZonedDateTime.of(2026, 10, 25, 2, 30, 0, 0, ZoneId.of("Europe/Berlin"));
        var values = new LinkedHashMap<String, Object>();
        values.put("true", true);
        values.put("-9223372036854775808", Long.MIN_VALUE);
        values.put("5e-324", Double.MIN_VALUE);
        values.put("0.0 / 0.0", Double.NaN);
        values.put("-1.0 / 0.0", Double.NEGATIVE_INFINITY);
        values.put("'言葉 🙂'", "言葉 🙂");
        values.put("date('+999999999-12-31')", LocalDate.MAX);
        values.put("localtime('23:59:59.999999999')", LocalTime.MAX);
        values.put("time('01:02:03-01:30')", OffsetTime.parse("01:02:03-01:30"));
        values.put("localdatetime('1969-02-03T04:05:06.7')", LocalDateTime.parse("1969-02-03T04:05:06.7"));
        values.put("datetime('2026-01-01T00:00+05:45')", ZonedDateTime.parse("2026-01-01T00:00+05:45"));
        values.put("datetime('2026-01-01T00:00[UTC]')", ZonedDateTime.parse("2026-01-01T00:00Z[UTC]"));
        values.put("datetime('2026-10-25T02:30+01:00[Europe/Berlin]')", repeatedHour.withLaterOffsetAtOverlap());
        values.put("duration('P1M-2DT-2.5S')", Values.isoDuration(1, -2, -3, 500_000_000));
        values.put("point({x: 1, y: 2})", Values.point(7203, 1, 2));
        values.put("point({longitude: 1, latitude: 2, height: 3})", Values.point(4979, 1, 2, 3));
        values.forEach((literal, value) -> {
            equal(Values.value(value), scalar("RETURN " + literal));
            store(value);
            store(List.of(value, value));
        });
        store(new byte[] {0, -1});
        store("é".repeat(200_000));
        var namedOffset = repeatedHour.withZoneSameInstant(ZoneId.of("GMT+08:00"));
        equal(namedOffset.toOffsetDateTime(), query("RETURN $at", Map.of("at", namedOffset)).get(0).get(0).asOffsetDateTime());
        var nested = Values.value(Map.of("list", Arrays.asList(1, null, Map.of("empty", List.of()))));
        equal(nested, query("RETURN $nested", Map.of("nested", nested)).get(0).get(0));
    }

    static void store(Object value) {
        var id = query("CREATE (n {value: $value}) RETURN elementId(n)", Map.of("value", value)).get(0).get(0);
        var stored = query("MATCH (n) WHERE elementId(n) = $id RETURN n.value", Map.of("id", id)).get(0).get(0);
        equal(Values.value(value), stored);
    }

    static void paths() {
        var path = scalar("CREATE p = (:A)-[:R {weight: 1}]->(:B)<-[:S]-(:C {name: 'c'}) RETURN p").asPath();
        equal(2, path.length());
        equal(true, path.start().hasLabel("A"));
        equal(Map.of("name", "c"), path.end().asMap());
        var backwards = scalar("MATCH ()-[s:S]->() RETURN s").asRelationship();
        equal(path.end().elementId(), backwards.startNodeElementId());
        equal(true, path.contains(backwards));
    }

    static void bookmarks() {
        var causal = TransactionConfig.builder().withMetadata(Map.of("kotoba.consistency", "read_your_writes")).build();
        for (int count = 1; count <= 6; count++) {
            try (var writer = DRIVER.session()) {
                writer.run("CREATE (:Post)").consume();
                equal(1, writer.lastBookmarks().size());
                try (var reader = DRIVER.session(SessionConfig.builder().withBookmarks(writer.lastBookmarks()).build())) {
                    equal(count, reader.executeRead(tx -> tx.run("MATCH (p:Post) RETURN p").list().size(), causal));
                }
            }
        }
    }

    static void retries() {
        query("CREATE (:Counter {count: 0})", Map.of());
        var attempts = new AtomicInteger();
        try (var session = DRIVER.session()) {
            session.executeWriteWithoutResult(tx -> {
                int count = tx.run("MATCH (c:Counter) RETURN c.count").single().get(0).asInt();
                if (attempts.incrementAndGet() == 1) {
                    query("MATCH (c:Counter) SET c.count = 10", Map.of());
                }
                tx.run("MATCH (c:Counter) SET c.count = $count", Map.of("count", count + 1)).consume();
            });
        }
        equal(11, scalar("MATCH (c:Counter) RETURN c.count").asInt());
    }

    static void rollback() {
        try (var session = DRIVER.session(); var tx = session.beginTransaction()) {
            tx.run("CREATE (:Draft)");
            equal(1, tx.run("MATCH (d:Draft) RETURN d").list().size());
            tx.rollback();
        }
        equal(0, scalar("MATCH (d:Draft) RETURN count(d)").asInt());
    }

    static void streams() {
        var numbers = "UNWIND range(1, 2500) AS n RETURN n";
        var expected = LongStream.rangeClosed(1, 2500).boxed().toList();
        try (var session = DRIVER.session(); var tx = session.beginTransaction()) {
            var results = LongStream.range(0, 12).mapToObj(n -> tx.run(numbers)).toList();
            equal(expected, results.get(5).list(row -> row.get(0).asLong()));
            tx.commit();
        }
        var session = DRIVER.session(AsyncSession.class);
        CompletableFuture<List<Record>> rows = session
                .executeReadAsync(tx -> tx.runAsync(numbers).thenCompose(ResultCursor::listAsync))
                .toCompletableFuture();
        equal(expected, rows.join().stream().map(row -> row.get(0).asLong()).toList());
    }

    static void summaries() {
        try (var session = DRIVER.session()) {
            var summary = session.run("CREATE (:A {x: 1})-[:R]->(:A)").consume();
            equal(QueryType.WRITE_ONLY, summary.queryType());
            equal(2, summary.counters().nodesCreated());
            equal(System.getenv("USERNAME"), summary.database().name());
            equal(true, session.run("EXPLAIN MATCH (a:A) RETURN a").consume().hasPlan());
            equal(2L, session.run("PROFILE MATCH (a:A) RETURN a").consume().profile().records());
            var statuses = session.run("MATCH (n:Absent) RETURN n").consume().gqlStatusObjects();
            equal(List.of("02000", "01N50"), statuses.stream().map(status -> status.gqlStatus()).toList());
        }
    }

    static void errors() {
        query("CREATE CONSTRAINT FOR (u:User) REQUIRE u.id IS UNIQUE", Map.of());
        var codes = Map.of(
                "RETURN", "Statement.SyntaxError",
                "UNWIND [1, 0] AS n RETURN 1 / n", "Statement.ArithmeticError",
                "CREATE (:User {id: 1}), (:User {id: 1})", "Schema.ConstraintValidationFailed",
                "CREATE DATABASE other", "Security.Forbidden");
        try (var session = DRIVER.session()) {
            codes.forEach((statement, code) -> equal(
                    "Neo.ClientError." + code, fails(ClientException.class, () -> session.run(statement).list()).code()));
        }
    }

    static void security() {
        try (var untrusting = GraphDatabase.driver("bolt+s://" + System.getenv("ADDRESS"), LOGIN);
                var stranger = GraphDatabase.driver(URL, AuthTokens.basic(System.getenv("USERNAME"), "wrong"), TLS)) {
            fails(SecurityException.class, untrusting::verifyConnectivity);
            fails(AuthenticationException.class, stranger::verifyConnectivity);
        }
    }
}
