package dev.handfast.spring.office;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;

import dev.handfast.OutboxRequest;
import dev.handfast.WithCommit;
import dev.handfast.test.spring.HandfastTest;
import org.junit.jupiter.api.Test;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.data.jpa.test.autoconfigure.DataJpaTest;
import org.springframework.context.annotation.Import;

@DataJpaTest(showSql = false, properties = "handfast.worker.enabled=false")
@HandfastTest
@Import(Office.class)
class JpaSliceTest extends OfficeTestBase {
  @Autowired Office office;
  @Autowired WithCommit withCommit;

  @Test
  void aBookingAsksForItsSaga() {
    office.book("A1");
    var start = assertInstanceOf(OutboxRequest.Start.class, withCommit.requests().get(0));
    assertEquals("booking-A1", start.gid().orElseThrow());
  }
}
