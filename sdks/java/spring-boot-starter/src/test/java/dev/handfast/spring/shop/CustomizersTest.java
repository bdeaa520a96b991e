package dev.handfast.spring.shop;

import static org.junit.jupiter.api.Assertions.assertEquals;

import dev.handfast.spring.HandfastTransactionManager;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Proxy;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.context.annotation.AnnotationConfigApplicationContext;
import org.springframework.util.ClassUtils;

/** Boot's customizers apply to the starter's manager too. */
class CustomizersTest {
  /** Returns a class whose package differs between Boot 3 and 4. */
  private static Class<?> bootClass(String name) {
    String inBoot4 = "org.springframework.boot.transaction.autoconfigure." + name;
    String inBoot3 = "org.springframework.boot.autoconfigure.transaction." + name;
    return ClassUtils.resolveClassName(
        ClassUtils.isPresent(inBoot4, null) ? inBoot4 : inBoot3, null);
  }

  private static <T> void addCustomizer(AnnotationConfigApplicationContext beans, Class<T> type) {
    InvocationHandler handler =
        (proxy, method, arguments) -> {
          if (!method.getName().equals("customize")) {
            return method.invoke(type, arguments);
          }
          ((HandfastTransactionManager) arguments[0]).setDefaultTimeout(7);
          return null;
        };
    Object customizer =
        Proxy.newProxyInstance(type.getClassLoader(), new Class<?>[] {type}, handler);
    beans.registerBean(type, () -> type.cast(customizer));
    beans.register(bootClass("TransactionManagerCustomizationAutoConfiguration"));
  }

  @Test
  void aCustomizerSetsTheDefaultTimeout() {
    Class<?> type = bootClass("TransactionManagerCustomizer");
    try (var context = LocalTransactionsTest.start(Map.of(), beans -> addCustomizer(beans, type))) {
      assertEquals(7, context.getBean(HandfastTransactionManager.class).getDefaultTimeout());
    }
  }
}
