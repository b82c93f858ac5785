{{/* The POMs of the artifacts, as Go templates. The program in ../pack fills them in. */}}

{{define "head"}}<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.github.seglog</groupId>
  <artifactId>{{.Name}}</artifactId>
  <version>{{.Version}}</version>
  <licenses><license><name>Apache-2.0</name></license></licenses>{{end}}

{{define "seglog-core"}}{{template "head" .}}
  <description>Starts a Kafka broker for a test. It needs logtool from seglog-logtool, or from SEGLOG_BINARY.</description>
</project>
{{end}}

{{define "seglog-logtool"}}{{template "head" .}}
  <description>The program logtool. Each classifier has it for one platform.</description>
</project>
{{end}}

{{define "seglog"}}{{template "head" .}}
  <description>A Kafka broker for tests: seglog-core, and logtool for each platform.</description>
  <dependencies>
    <dependency><groupId>io.github.seglog</groupId><artifactId>seglog-core</artifactId><version>{{.Version}}</version></dependency>
    {{- range .Classifiers}}
    <dependency>
      <groupId>io.github.seglog</groupId><artifactId>seglog-logtool</artifactId><version>{{$.Version}}</version>
      <classifier>{{.}}</classifier><scope>runtime</scope>
    </dependency>
    {{- end}}
  </dependencies>
</project>
{{end}}

{{define "seglog-junit"}}{{template "head" .}}
  <description>A Kafka broker for tests with JUnit 5 or 6. The project brings its own JUnit.</description>
  <dependencies>
    <dependency><groupId>io.github.seglog</groupId><artifactId>seglog</artifactId><version>{{.Version}}</version></dependency>
  </dependencies>
</project>
{{end}}

{{/*
Spring's artifacts have the oldest supported versions, so that a project's own versions also win in Gradle, which
takes the highest. JUnit's launcher must match the project's engine, so only Boot, which manages both, gets one.
*/}}
{{define "seglog-spring"}}{{template "head" .}}
  <description>Takes the place of spring-kafka-test, without Kafka's server.</description>
  <dependencies>
    <dependency><groupId>io.github.seglog</groupId><artifactId>seglog-junit</artifactId><version>{{.Version}}</version></dependency>
    <dependency>
      <groupId>org.springframework.kafka</groupId><artifactId>spring-kafka-test</artifactId><version>3.1.0</version>
      <exclusions>
        <exclusion><groupId>org.apache.kafka</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.apache.zookeeper</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.bouncycastle</groupId><artifactId>*</artifactId></exclusion>
        <exclusion><groupId>org.junit.platform</groupId><artifactId>junit-platform-launcher</artifactId></exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
{{end}}

{{define "seglog-spring-boot"}}{{template "head" .}}
  <description>Takes the place of spring-boot-starter-kafka-test, without Kafka's server.</description>
  <dependencies>
    <dependency><groupId>io.github.seglog</groupId><artifactId>seglog-spring</artifactId><version>{{.Version}}</version></dependency>
    <dependency><groupId>org.junit.platform</groupId><artifactId>junit-platform-launcher</artifactId><version>6.0.0</version></dependency>
    <dependency>
      <groupId>org.springframework.boot</groupId><artifactId>spring-boot-starter-kafka-test</artifactId><version>4.0.0</version>
      <exclusions>
        <exclusion><groupId>org.springframework.kafka</groupId><artifactId>spring-kafka-test</artifactId></exclusion>
      </exclusions>
    </dependency>
  </dependencies>
</project>
{{end}}
