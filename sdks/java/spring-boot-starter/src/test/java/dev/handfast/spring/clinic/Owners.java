package dev.handfast.spring.clinic;

import jakarta.persistence.LockModeType;
import org.springframework.data.domain.Page;
import org.springframework.data.domain.Pageable;
import org.springframework.data.jpa.repository.JpaRepository;
import org.springframework.data.jpa.repository.Lock;

public interface Owners extends JpaRepository<Owner, Long> {
  Owner findByName(String name);

  @Lock(LockModeType.PESSIMISTIC_WRITE)
  Owner findLockedByName(String name);

  Page<Owner> findByNameStartingWith(String start, Pageable page);
}
