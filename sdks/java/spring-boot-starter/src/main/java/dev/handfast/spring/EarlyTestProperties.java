package dev.handfast.spring;

import org.apache.commons.logging.LogFactory;
import org.springframework.beans.factory.BeanCreationException;
import org.springframework.beans.factory.BeanCurrentlyInCreationException;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.beans.factory.BeanFactoryAware;
import org.springframework.beans.factory.BeanFactoryInitializer;
import org.springframework.beans.factory.ListableBeanFactory;
import org.springframework.beans.factory.config.InstantiationAwareBeanPostProcessor;
import org.springframework.beans.factory.support.DefaultListableBeanFactory;

/**
 * Runs a test's DynamicPropertyRegistrar beans before the starter reads its properties. Spring runs
 * them only after a web server has made its filters, which need the client. That client, and its
 * worker, would have the address of the developer's own node.
 */
final class EarlyTestProperties implements InstantiationAwareBeanPostProcessor, BeanFactoryAware {
  private static final String INITIALIZER =
      "org.springframework.test.context.support.DynamicPropertyRegistrarBeanInitializer";

  private BeanFactory beans;

  @Override
  public void setBeanFactory(BeanFactory beans) {
    this.beans = beans;
  }

  @Override
  public Object postProcessBeforeInstantiation(Class<?> type, String name) {
    if (type == HandfastProperties.class && beans instanceof DefaultListableBeanFactory factory) {
      for (String initializer :
          factory.getBeanNamesForType(BeanFactoryInitializer.class, true, false)) {
        // Spring makes that bean only to run it.
        if (!factory.containsSingleton(initializer)
            && INITIALIZER.equals(factory.getBeanDefinition(initializer).getBeanClassName())) {
          runNow(factory, initializer);
        }
      }
    }
    return null;
  }

  @SuppressWarnings("unchecked") // That class takes any ListableBeanFactory.
  private static void runNow(DefaultListableBeanFactory factory, String name) {
    try {
      ((BeanFactoryInitializer<ListableBeanFactory>) factory.getBean(name)).initialize(factory);
    } catch (BeanCreationException e) {
      // A registrar that needs the client cannot choose its address, and runs at the usual time.
      if (e.contains(BeanCurrentlyInCreationException.class)) {
        LogFactory.getLog(EarlyTestProperties.class)
            .warn(
                "A DynamicPropertyRegistrar needs one of Handfast's beans, so it and all later"
                    + " registrars run too late to set `handfast.url` or another of Handfast's"
                    + " properties. Set those with @HandfastTest or @DynamicPropertySource");
        return;
      }
      throw e;
    }
    // A second run could start a second node or container.
    BeanFactoryInitializer<ListableBeanFactory> finished = unused -> {};
    factory.destroySingleton(name);
    factory.registerSingleton(name, finished);
  }
}
