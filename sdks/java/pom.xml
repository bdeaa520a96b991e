<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>dev.handfast</groupId>
  <artifactId>handfast-parent</artifactId>
  <version>0.6.0</version>
  <packaging>pom</packaging>
  <name>Handfast for Java</name>
  <description>The Java SDK of Handfast, a transaction coordinator.</description>

  <licenses>
    <license><name>MIT</name></license>
    <license><name>Apache-2.0</name></license>
  </licenses>

  <modules>
    <module>core</module>
    <module>test</module>
    <module>tests</module>
    <module>spring-boot-starter</module>
    <module>spring-boot3-tests</module>
    <module>spring-cloud-tests</module>
    <module>benchmark</module>
  </modules>

  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <druid.version>1.2.28</druid.version>
    <dynamic-datasource.version>4.6.0</dynamic-datasource.version>
    <feign.version>13.20</feign.version>
    <!-- The oldest supported Hibernate, that of Spring Boot 3.5. The starter tests the latest. -->
    <hibernate6.version>6.6.59.Final</hibernate6.version>
    <hikari.version>7.1.0</hikari.version>
    <jackson2.version>2.23.1</jackson2.version>
    <jackson3.version>3.3.1</jackson3.version>
    <junit.version>6.1.3</junit.version>
    <kotlin.version>2.5.0</kotlin.version>
    <mariadb.version>4.0.0</mariadb.version>
    <mybatis.version>3.6.0</mybatis.version>
    <mybatis-spring.version>4.1.0</mybatis-spring.version>
    <mysql.version>26.10.0</mysql.version>
    <opentelemetry.version>1.69.1</opentelemetry.version>
    <postgresql.version>42.7.15</postgresql.version>
    <!-- Tests are too short for the optimizing compiler to pay. -->
    <argLine>-XX:TieredStopAtLevel=1 -XX:+UseSerialGC</argLine>
  </properties>

  <build>
    <pluginManagement>
      <plugins>
        <plugin>
          <artifactId>maven-compiler-plugin</artifactId>
          <version>3.16.0</version>
          <configuration>
            <parameters>true</parameters>
            <showWarnings>true</showWarnings>
            <compilerArgs>
              <arg>-Xlint:all,-processing</arg>
              <arg>-Xdoclint:all,-missing</arg>
              <arg>-Werror</arg>
            </compilerArgs>
          </configuration>
        </plugin>
        <plugin>
          <artifactId>maven-dependency-plugin</artifactId>
          <version>3.11.0</version>
        </plugin>
        <plugin>
          <artifactId>maven-install-plugin</artifactId>
          <version>3.2.0</version>
        </plugin>
        <plugin>
          <artifactId>maven-jar-plugin</artifactId>
          <version>3.5.1</version>
        </plugin>
        <plugin>
          <artifactId>maven-resources-plugin</artifactId>
          <version>3.5.0</version>
        </plugin>
        <plugin>
          <artifactId>maven-source-plugin</artifactId>
          <version>3.5.0</version>
          <executions>
            <execution>
              <goals><goal>jar-no-fork</goal></goals>
            </execution>
          </executions>
        </plugin>
        <plugin>
          <artifactId>maven-surefire-plugin</artifactId>
          <version>3.7.0</version>
        </plugin>
      </plugins>
    </pluginManagement>
  </build>

  <profiles>
    <!-- Adds a Javadoc jar to each module that has sources outside its tests. -->
    <profile>
      <id>javadoc</id>
      <build>
        <plugins>
          <plugin>
            <artifactId>maven-javadoc-plugin</artifactId>
            <version>3.12.0</version>
            <configuration>
              <doclint>all,-missing</doclint>
              <failOnWarnings>true</failOnWarnings>
              <excludePackageNames>dev.handfast.internal:dev.handfast.internal.*</excludePackageNames>
              <!-- The jars have automatic module names, and no descriptors. -->
              <legacyMode>true</legacyMode>
              <detectJavaApiLink>false</detectJavaApiLink>
              <detectOfflineLinks>false</detectOfflineLinks>
              <quiet>true</quiet>
            </configuration>
            <executions>
              <execution>
                <goals><goal>jar</goal></goals>
              </execution>
            </executions>
          </plugin>
        </plugins>
      </build>
    </profile>
  </profiles>
</project>
