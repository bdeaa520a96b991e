package dev.handfast.spring.cloud;

import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.cloud.client.loadbalancer.LoadBalanced;
import org.springframework.cloud.openfeign.EnableFeignClients;
import org.springframework.cloud.openfeign.FeignClient;
import org.springframework.context.annotation.Bean;
import org.springframework.jdbc.core.simple.JdbcClient;
import org.springframework.stereotype.Service;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.web.bind.annotation.ExceptionHandler;
import org.springframework.web.bind.annotation.PathVariable;
import org.springframework.web.bind.annotation.PostMapping;
import org.springframework.web.bind.annotation.RestController;
import org.springframework.web.client.RestClient;
import org.springframework.web.client.RestTemplate;
import org.springframework.web.service.annotation.PostExchange;
import org.springframework.web.service.registry.ImportHttpServices;

/** One application is both the shop and the depot, so that the tests start only one. */
@EnableFeignClients
@ImportHttpServices(group = "depot", types = CloudApplication.DepotExchange.class)
@SpringBootApplication(proxyBeanMethods = false)
class CloudApplication {
  @Bean
  @LoadBalanced
  RestClient.Builder balanced() {
    return RestClient.builder();
  }

  @Bean
  @LoadBalanced
  @SuppressWarnings({"deprecation", "removal"})
  RestTemplate template() {
    return new RestTemplate();
  }

  @FeignClient("depot")
  interface Depot {
    @PostMapping("/stock/{item}/take")
    String take(@PathVariable String item);
  }

  @FeignClient(name = "depot", contextId = "indirect")
  public interface IndirectDepot {
    @PostMapping("/stock/{item}/take")
    String take(@PathVariable String item);

    default String takeIndirectly(String item) {
      return take(item);
    }
  }

  /** It has the depot's instances, but is not listed. */
  @FeignClient("stranger")
  interface Stranger {
    @PostMapping("/stock/{item}/take")
    String take(@PathVariable String item);
  }

  interface DepotExchange {
    @PostExchange("/stock/{item}/take")
    String take(@PathVariable String item);
  }

  static final class SoldOut extends RuntimeException {
    private static final long serialVersionUID = 1L;
  }

  @Service
  static class Sales {
    @Autowired JdbcClient db;
    @Autowired Depot depot;

    @Transactional
    public void sell(String item) {
      db.sql("INSERT INTO sale VALUES (?)").param(item).update();
      if (!depot.take(item).equals("taken")) {
        throw new SoldOut();
      }
    }
  }

  @RestController
  static class Stock {
    @Autowired JdbcClient db;

    @PostMapping("/stock/{item}/take")
    @Transactional
    public String take(@PathVariable String item) {
      var left = db.sql("SELECT n FROM item WHERE id = ? FOR UPDATE").param(item);
      if (left.query(Integer.class).single() == 0) {
        throw new SoldOut();
      }
      db.sql("UPDATE item SET n = n - 1 WHERE id = ?").param(item).update();
      return "taken";
    }

    @ExceptionHandler(SoldOut.class)
    public String soldOut() {
      return "sold out";
    }
  }
}
