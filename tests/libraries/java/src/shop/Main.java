package shop;

import checks.Writers;
import java.io.IOException;
import java.util.Map;
import org.neo4j.driver.Driver;
import org.neo4j.driver.exceptions.RetryableException;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.annotation.Bean;
import org.springframework.data.neo4j.core.DatabaseSelectionProvider;
import org.springframework.data.neo4j.core.ReactiveDatabaseSelectionProvider;
import org.springframework.data.neo4j.core.transaction.Neo4jTransactionManager;
import org.springframework.data.neo4j.core.transaction.ReactiveNeo4jTransactionManager;
import org.springframework.data.neo4j.repository.config.EnableNeo4jRepositories;
import org.springframework.data.neo4j.repository.config.EnableReactiveNeo4jRepositories;
import shop.Model.Invoice;
import shop.Model.Order;

/** A Spring Data Neo4j application with imperative and reactive repositories. */
@SpringBootApplication
@EnableNeo4jRepositories(considerNestedRepositories = true)
@EnableReactiveNeo4jRepositories(considerNestedRepositories = true)
public class Main {
    public static void main(String[] arguments) throws IOException {
        var application = new SpringApplicationBuilder(Main.class)
                .properties(
                        "spring.neo4j.uri=neo4j://${ADDRESS}",
                        "spring.neo4j.authentication.username=${USERNAME}",
                        "spring.neo4j.authentication.password=${PASSWORD}",
                        "spring.main.banner-mode=off",
                        "logging.level.root=error");
        if (System.getenv("CA_FILE") != null) {
            application.properties(
                    "spring.neo4j.security.encrypted=true",
                    "spring.neo4j.security.trust-strategy=trust-custom-ca-signed-certificates",
                    "spring.neo4j.security.cert-file=${CA_FILE}");
        }
        var context = application.run();
        if (arguments[0].equals("lock")) {
            System.exit(context.getBean(LockingChecks.class).run());
        }
        if (arguments[0].equals("read-committed")) {
            System.exit(context.getBean(LockingChecks.class).run() + context.getBean(ReadCommittedChecks.class).run());
        }
        if (arguments[0].equals("write")) {
            var orders = context.getBean(Repositories.Orders.class);
            var reactiveOrders = context.getBean(Repositories.ReactiveOrders.class);
            // Spring's transactions are not managed by the driver, so nothing retries them.
            Writers.run(
                    Map.of("imperative", id -> orders.save(new Order(id, new Invoice(id))),
                            "reactive", id -> reactiveOrders.save(new Order(id, new Invoice(id))).block()),
                    RetryableException.class::isInstance);
        }
        System.exit(context.getBean(ImperativeChecks.class).run() + context.getBean(ReactiveChecks.class).run());
    }

    @Bean
    Neo4jTransactionManager transactionManager(Driver driver, DatabaseSelectionProvider database) {
        return new Neo4jTransactionManager(driver, database);
    }

    @Bean
    ReactiveNeo4jTransactionManager reactiveTransactionManager(Driver driver, ReactiveDatabaseSelectionProvider database) {
        return new ReactiveNeo4jTransactionManager(driver, database);
    }
}
