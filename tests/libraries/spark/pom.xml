<!-- Names Neo4j's Spark connector, so that Maven downloads it. Nothing is built from this file. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>kotoba</groupId>
  <artifactId>spark-connector</artifactId>
  <version>0</version>
  <dependencies>
    <dependency>
      <groupId>org.neo4j</groupId>
      <artifactId>neo4j-connector-apache-spark_2.13</artifactId>
      <version>5.3.8_for_spark_3</version>
    </dependency>
  </dependencies>
</project>
