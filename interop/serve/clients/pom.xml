<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <!-- The oldest Java client that Kafka 4 supports. -->
  <modelVersion>4.0.0</modelVersion>
  <groupId>com.github.seglog</groupId>
  <artifactId>interop-old-client</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>org.apache.kafka</groupId>
      <artifactId>kafka-clients</artifactId>
      <version>2.1.1</version>
    </dependency>
  </dependencies>
</project>
