package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import dev.handfast.AbortedException;
import dev.handfast.Branch;
import dev.handfast.Call;
import dev.handfast.Message;
import dev.handfast.Outbox;
import dev.handfast.Request;
import dev.handfast.Result;
import dev.handfast.SagaRun;
import dev.handfast.service.Database;
import dev.handfast.service.Refused;
import dev.handfast.spring.shop.Methods.Work;
import java.math.BigDecimal;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.http.HttpStatus;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.web.server.ResponseStatusException;

class HandlersTest extends ShopTestBase {
  private Result runStep() {
    return hf.run(
        Request.create()
            .branches(
                Branch.step("work", "shop")
                    .action(Call.of("POST /step"))
                    .undo(Call.of("POST /step"))));
  }

  @Test
  void springsCodeInAStepCommitsWithTheBarrier() {
    routes.work =
        () -> {
          listen();
          in.required(this::debit);
          debitBySql();
        };
    runStep();
    assertHeardCommit();
    assertBooks(40, 10);
  }

  @Test
  void aRefusalTakesTheEntitiesBackBeforeItsCallbacks() {
    routes.work =
        () -> {
          listen();
          beans.publishEvent(new Listeners.AfterRollback(() -> in.requiresNew(this::debit)));
          debitBySql();
          debit();
          throw new Refused("no");
        };
    assertThrows(AbortedException.class, this::runStep);
    assertHeardRollback();
    assertBooks(70, 10);
  }

  @Test
  void aStepCannotWriteToAnotherDatabase() {
    routes.work =
        () -> {
          debitBySql();
          heard.add(assertThrows(IllegalTransactionStateException.class, this::take).getMessage());
          throw new Refused("no");
        };
    assertThrows(AbortedException.class, this::runStep);
    assertEquals(1, heard.size());
    assertBooks(100, 10);
  }

  @Test
  void anExternalStepKeepsItsRowsAndIsUndoneWhateverItThrows() {
    catchAll.status = 200;
    List<Work> endings =
        List.of(
            () -> {
              throw new ResponseStatusException(HttpStatus.CONFLICT);
            },
            () -> {
              throw new StackOverflowError();
            },
            () -> {
              throw new Refused("declined");
            });
    for (Work ending : endings) {
      String gid = id + "-" + endings.indexOf(ending);
      routes.work =
          () -> {
            accounts.save(new Account(gid, 5));
            in.required(this::debit);
            ending.run();
          };
      routes.innerWork =
          () -> {
            heard.add("found " + accounts.existsById(gid));
            in.required(() -> account().debit(BigDecimal.valueOf(-30)));
          };
      SagaRun run = SagaRun.of("payment").gid(gid).input(Map.of());
      assertThrows(AbortedException.class, () -> hf.runSaga(run));
      shop.node.settle(gid);
      assertBooks(100, 10);
    }
    assertEquals(List.of("found true", "found true", "found true"), heard);
  }

  @Test
  void anOutboxHasTheEntitiesChanges() {
    var outbox = new Outbox(hf, Database.of(source("dataSource")), "shop", Call.of("POST /ask"));
    outbox.run(
        Request.of(id),
        (connection, tx) -> {
          debit();
          tx.deliver("tell", "shop", Message.of("Paid"));
        });
    shop.node.settle(id);
    assertEquals(1, routes.messages.size());
    assertBooks(70, 10);
  }
}
