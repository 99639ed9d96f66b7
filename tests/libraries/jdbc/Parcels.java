import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.SQLException;

/** Uses the JDBC URL and password in its arguments, and asserts its own results. */
public class Parcels {
  public static void main(String[] arguments) throws SQLException {
    try (var connection = DriverManager.getConnection(arguments[0], "neo4j", arguments[1]);
        var statement = connection.createStatement();
        var insert = connection.prepareStatement("CREATE (:Parcel {code: ?})")) {
      statement.execute("CREATE OR REPLACE ROLE courier");
      statement.execute("CREATE CONSTRAINT IF NOT EXISTS FOR (p:Parcel) REQUIRE p.code IS UNIQUE");
      statement.executeUpdate("MATCH (p:Parcel) DELETE p");
      statement.executeUpdate(
          "UNWIND ['a', 'b'] AS c CALL (c) { CREATE (:Parcel {code: c}) } IN TRANSACTIONS");
      insert.setString(1, "é");
      insert.executeUpdate();
      try {
        insert.executeUpdate();
        throw new AssertionError("a duplicate was accepted");
      } catch (SQLException error) {
        assert (error + " " + error.getCause()).contains("already exists") : error;
      }
      expect(connection, "abé");

      connection.setAutoCommit(false);
      insert.setString(1, "c");
      insert.executeUpdate();
      expect(connection, "abcé");
      connection.rollback();
      insert.setString(1, "d");
      insert.executeUpdate();
      connection.commit();
      connection.setAutoCommit(true);
      expect(connection, "abdé");
    }
    System.exit(0); // The driver's idle threads would keep the JVM for another minute.
  }

  static void expect(Connection connection, String expected) throws SQLException {
    var codes = new StringBuilder();
    try (var statement = connection.createStatement();
        var rows = statement.executeQuery("MATCH (p:Parcel) RETURN p.code ORDER BY p.code")) {
      while (rows.next()) {
        codes.append(rows.getString(1));
      }
    }
    assert expected.contentEquals(codes) : codes;
  }
}
