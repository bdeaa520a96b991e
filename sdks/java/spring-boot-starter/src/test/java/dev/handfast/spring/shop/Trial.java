package dev.handfast.spring.shop;

import dev.handfast.spring.clinic.Owner;
import dev.handfast.spring.shop.Methods.Work;
import jakarta.jms.Connection;
import jakarta.jms.ConnectionFactory;
import jakarta.jms.MessageProducer;
import jakarta.jms.Queue;
import jakarta.jms.Session;
import jakarta.jms.TextMessage;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.List;
import java.util.UUID;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.Consumer;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jms.core.JmsTemplate;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.support.DefaultTransactionDefinition;

/** One run of a scenario, with rows of its own, and everything that it has seen. */
final class Trial {
  final Clinic clinic;
  final String id = UUID.randomUUID().toString();
  final List<Object> seen = new CopyOnWriteArrayList<>();

  /** Another client of each database. */
  final JdbcTemplate rival = Shop.get().ledger.observer();

  final JdbcTemplate mysqlRival = Shop.get().stock.observer();

  Trial(Clinic clinic) {
    this.clinic = clinic;
  }

  static void run(
      PlatformTransactionManager manager, Consumer<DefaultTransactionDefinition> options, Work work)
      throws Exception {
    var definition = new DefaultTransactionDefinition();
    options.accept(definition);
    TransactionStatus status = manager.getTransaction(definition);
    try {
      work.run();
    } catch (Exception | Error e) {
      manager.rollback(status);
      throw e;
    }
    manager.commit(status);
  }

  void write(Work work) throws Exception {
    run(clinic.manager, options -> {}, work);
  }

  void read(Work work) throws Exception {
    run(clinic.manager, options -> options.setReadOnly(true), work);
  }

  /** Notes the type of the work's exception, and goes on. */
  void attempt(Work work) {
    try {
      work.run();
    } catch (Exception e) {
      seen.add(e.getClass().getName());
    }
  }

  void register() {
    clinic.owners.save(new Owner(id));
  }

  Owner owner() {
    return clinic.owners.findByName(id);
  }

  void visit(int number) {
    clinic.sql.update("INSERT INTO visit VALUES (?, ?)", id, number);
  }

  int visits(JdbcTemplate database) {
    return database.queryForObject("SELECT count(*) FROM visit WHERE id = ?", Integer.class, id);
  }

  /** Sends with a transacted JmsTemplate, to a broker that notes each commit. */
  void sendMessage() {
    var template = new JmsTemplate(broker(ConnectionFactory.class));
    template.setSessionTransacted(true);
    template.convertAndSend(broker(Queue.class), "paid");
  }

  private <T> T broker(Class<T> type) {
    InvocationHandler handler =
        (proxy, method, arguments) ->
            switch (method.getName()) {
              case "createConnection" -> broker(Connection.class);
              case "createSession" -> broker(Session.class);
              case "createProducer" -> broker(MessageProducer.class);
              case "createTextMessage" -> broker(TextMessage.class);
              case "getTransacted" -> true;
              case "commit" -> seen.add("message");
              case "hashCode" -> System.identityHashCode(proxy);
              case "equals" -> proxy == arguments[0];
              default -> null;
            };
    return type.cast(Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler));
  }

  List<Object> rows() {
    String visits = "SELECT n FROM visit WHERE id = ? ORDER BY n";
    return List.of(
        rival.queryForList("SELECT credit, note, address FROM owner WHERE name = ?", id),
        rival.queryForList(visits, id),
        mysqlRival.queryForList(visits, id));
  }
}
