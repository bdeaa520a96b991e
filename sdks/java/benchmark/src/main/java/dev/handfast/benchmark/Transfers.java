package dev.handfast.benchmark;

import javax.sql.DataSource;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.transaction.annotation.Transactional;

/** The application, which is the same for both transaction managers. */
class Transfers {
  private static final String ADD = "UPDATE account SET balance = balance + ? WHERE id = ?";

  private final JdbcTemplate payers;
  private final JdbcTemplate payees;

  Transfers(DataSource payers, DataSource payees) {
    this.payers = new JdbcTemplate(payers);
    this.payees = new JdbcTemplate(payees);
  }

  @Transactional
  public void transfer(int payer, int payee) {
    payers.update(ADD, -1, payer);
    payees.update(ADD, 1, payee);
  }

  @Transactional
  public void transferWithin(int payer, int payee) {
    payers.update(ADD, -1, payer);
    payers.update(ADD, 1, payee);
  }
}
