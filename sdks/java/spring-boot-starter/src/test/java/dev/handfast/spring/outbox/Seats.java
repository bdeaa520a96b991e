package dev.handfast.spring.outbox;

import org.springframework.data.jpa.repository.JpaRepository;

interface Seats extends JpaRepository<Seat, String> {}
