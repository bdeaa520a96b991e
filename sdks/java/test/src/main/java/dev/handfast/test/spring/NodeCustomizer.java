package dev.handfast.test.spring;

import dev.handfast.test.HandfastNode;
import java.util.List;
import java.util.function.BiConsumer;
import java.util.function.Supplier;
import org.springframework.beans.factory.support.BeanDefinitionRegistry;
import org.springframework.beans.factory.support.DefaultSingletonBeanRegistry;
import org.springframework.beans.factory.support.RootBeanDefinition;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.core.env.Environment;
import org.springframework.core.env.PropertySource;
import org.springframework.test.context.ContextConfigurationAttributes;
import org.springframework.test.context.ContextCustomizer;
import org.springframework.test.context.ContextCustomizerFactory;
import org.springframework.test.context.MergedContextConfiguration;
import org.springframework.test.context.TestContextAnnotationUtils;
import org.springframework.util.function.SingletonSupplier;

/** Adds the node of {@link HandfastTest} to a context. Tests with equal values share a context. */
record NodeCustomizer(List<String> resources, List<String> settings) implements ContextCustomizer {
  private static final String BEAN = "handfastNode";

  static final class Factory implements ContextCustomizerFactory {
    @Override
    public ContextCustomizer createContextCustomizer(
        Class<?> test, List<ContextConfigurationAttributes> unused) {
      var given = TestContextAnnotationUtils.findMergedAnnotation(test, HandfastTest.class);
      return new NodeCustomizer(List.of(given.resources()), List.of(given.settings()));
    }
  }

  @Override
  public void customizeContext(
      ConfigurableApplicationContext context, MergedContextConfiguration unused) {
    var beans = context.getBeanFactory();
    // It starts at its first use, because later customizers add properties for its settings.
    Supplier<HandfastNode> node =
        SingletonSupplier.of(
            () -> {
              HandfastNode built = build(context.getEnvironment());
              // Beans end in reverse order, so the node outlasts those that use it.
              ((DefaultSingletonBeanRegistry) beans)
                  .registerDisposableBean(BEAN + "Process", built::close);
              return built.start();
            });
    var definition = new RootBeanDefinition(HandfastNode.class, node);
    // Otherwise Spring would close it before the beans that were made earlier.
    definition.setDestroyMethodName("");
    ((BeanDefinitionRegistry) beans).registerBeanDefinition(BEAN, definition);
    var url =
        new PropertySource<>(BEAN, node) {
          @Override
          public Object getProperty(String name) {
            return name.equals("handfast.url") ? node.get().url() : null;
          }
        };
    context.getEnvironment().getPropertySources().addFirst(url);
  }

  private HandfastNode build(Environment environment) {
    HandfastNode.Builder builder = HandfastNode.builder();
    addPairs(resources, environment, builder::resource);
    addPairs(settings, environment, builder::setting);
    return builder.build();
  }

  private static void addPairs(
      List<String> pairs, Environment environment, BiConsumer<String, String> add) {
    for (String pair : pairs) {
      String[] parts = environment.resolveRequiredPlaceholders(pair).split("=", 2);
      if (parts.length < 2) {
        throw new IllegalArgumentException("@HandfastTest has `" + pair + "`: write NAME=VALUE");
      }
      add.accept(parts[0], parts[1]);
    }
  }
}
