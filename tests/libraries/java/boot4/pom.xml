<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>kotoba</groupId>
    <artifactId>programs</artifactId>
    <version>0</version>
  </parent>
  <artifactId>boot4</artifactId>
</project>
