package dev.handfast.spring.shop;

import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.data.jpa.repository.Modifying;
import org.springframework.data.jpa.repository.Query;

interface Accounts extends JpaRepository<Account, String> {
  @Modifying
  @Query("UPDATE Account SET balance = balance - 30 WHERE id = ?1")
  void debit(String id);

  void removeById(String id);
}
