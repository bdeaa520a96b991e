package dev.handfast.spring.office;

import dev.handfast.service.Database;
import dev.handfast.spring.shop.TestDatabase;
import java.sql.SQLException;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Timeout;
import org.springframework.jdbc.datasource.DriverManagerDataSource;
import org.springframework.test.annotation.DirtiesContext;
import org.springframework.test.context.DynamicPropertyRegistry;
import org.springframework.test.context.DynamicPropertySource;
import org.springframework.test.context.TestPropertySource;

/** Gives each class a new database with the tables that a migration would have made. */
@Timeout(300)
@DirtiesContext
@TestPropertySource(properties = "spring.config.name=office")
abstract class OfficeTestBase {
  static TestDatabase database;

  @BeforeAll
  static void createDatabase() throws SQLException {
    database = new TestDatabase("HANDFAST_TEST_POSTGRES", 0);
    database.observer().execute("CREATE TABLE ticket (seat text PRIMARY KEY)");
    Database.of(new DriverManagerDataSource(database.jdbcUrl())).installOutbox();
  }

  @DynamicPropertySource
  static void addresses(DynamicPropertyRegistry properties) {
    properties.add("spring.datasource.url", () -> database.jdbcUrl());
    properties.add("shop.address", () -> database.nodeAddress());
  }

  @AfterAll
  static void dropDatabase() throws SQLException {
    database.close();
  }
}
