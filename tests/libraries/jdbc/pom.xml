<!-- Names Neo4j's JDBC driver, so that Maven downloads it. Nothing is built from this file. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>kotoba</groupId>
  <artifactId>jdbc-client</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>org.neo4j</groupId>
      <artifactId>neo4j-jdbc</artifactId>
      <version>6.8.0</version>
    </dependency>
  </dependencies>
</project>
