package driver;

import static checks.Checks.equal;
import static driver.Main.query;
import static driver.Main.scalar;
import static driver.Main.store;

import checks.Checks;
import java.util.Map;
import java.util.UUID;
import org.neo4j.driver.Values;

/** Sends and receives the types of Bolt 6, which only version 6 of the driver has. */
public class NewTypes {
    public static void main(String[] arguments) {
        System.exit(Checks.run(() -> query("MATCH (n) DETACH DELETE n", Map.of()), NewTypes::values));
    }

    static void values() {
        var id = UUID.randomUUID();
        Map.of(
                "vector([-128, 127], 2, INTEGER8)", Values.vector(new byte[] {-128, 127}),
                "vector([-2, 258], 2, INTEGER16)", Values.vector(new short[] {-2, 258}),
                "vector([-2, 65538], 2, INTEGER32)", Values.vector(new int[] {-2, 65538}),
                "vector([9223372036854775807], 1, INTEGER64)", Values.vector(new long[] {Long.MAX_VALUE}),
                "vector([0.1, -2], 2, FLOAT32)", Values.vector(new float[] {0.1f, -2}),
                "vector([0.1, -2], 2, FLOAT64)", Values.vector(new double[] {0.1, -2}),
                "uuid('" + id + "')", Values.value(id)
        ).forEach((literal, value) -> {
            equal(value, scalar("RETURN " + literal));
            store(value);
        });
    }
}
