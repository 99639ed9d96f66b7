<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <parent>
    <groupId>kotoba</groupId>
    <artifactId>programs</artifactId>
    <version>0</version>
  </parent>
  <artifactId>boot3</artifactId>
  <properties>
    <boot.version>3.5.16</boot.version>
    <driver.version>5.28.15</driver.version>
  </properties>
</project>
