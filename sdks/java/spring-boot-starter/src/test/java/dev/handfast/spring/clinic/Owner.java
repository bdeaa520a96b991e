package dev.handfast.spring.clinic;

import jakarta.persistence.AttributeConverter;
import jakarta.persistence.CascadeType;
import jakarta.persistence.Convert;
import jakarta.persistence.Entity;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.Id;
import jakarta.persistence.JoinColumn;
import jakarta.persistence.OneToMany;
import jakarta.persistence.PostPersist;
import jakarta.persistence.PreUpdate;
import java.util.ArrayList;
import java.util.List;

@Entity
public class Owner {
  @Id @GeneratedValue public Long id;
  public String name;
  public int credit = 10;
  public String note = "stored";

  @Convert(converter = AddressText.class)
  public Address address = new Address("Main Street");

  @OneToMany(cascade = CascadeType.ALL, orphanRemoval = true)
  @JoinColumn(name = "owner_id")
  public List<Pet> pets = new ArrayList<>();

  /** It lacks {@code equals}, so Hibernate finds it changed at each flush. */
  public static final class Address {
    public String street;

    Address(String street) {
      this.street = street;
    }
  }

  static final class AddressText implements AttributeConverter<Address, String> {
    @Override
    public String convertToDatabaseColumn(Address address) {
      return address == null ? null : address.street;
    }

    @Override
    public Address convertToEntityAttribute(String text) {
      return text == null ? null : new Address(text);
    }
  }

  protected Owner() {}

  public Owner(String name) {
    this.name = name;
  }

  @PostPersist
  void changeTooLate() {
    note = "late";
  }

  @PreUpdate
  void checkCredit() {
    if (credit < 0) {
      throw new ArithmeticException("The credit is used up");
    }
  }
}
