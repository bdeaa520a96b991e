package dev.handfast.spring.clinic;

import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.GetMapping;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;

@RestController
class OwnerController {
  private final Owners owners;

  OwnerController(Owners owners) {
    this.owners = owners;
  }

  @PostMapping("/owners/{name}")
  public void register(@PathVariable String name) {
    owners.save(new Owner(name));
  }

  @PostMapping("/owners/{name}/pets/{pet}")
  @Transactional
  public void addPet(@PathVariable String name, @PathVariable String pet) {
    Owner owner = owners.findByName(name);
    owner.credit--;
    owner.pets.add(new Pet(pet));
  }

  @GetMapping("/owners/{name}")
  @Transactional(readOnly = true)
  public String show(@PathVariable String name) {
    Owner owner = owners.findByName(name);
    return owner.credit + " " + owner.pets.stream().map(pet -> pet.name).toList();
  }
}
