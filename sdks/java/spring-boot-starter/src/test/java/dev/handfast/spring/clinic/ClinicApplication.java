package dev.handfast.spring.clinic;

import org.springframework.boot.autoconfigure.SpringBootApplication;

/** An ordinary application with one database, whose code knows nothing of Handfast. */
@SpringBootApplication(proxyBeanMethods = false)
public class ClinicApplication {
  ClinicApplication() {}
}
