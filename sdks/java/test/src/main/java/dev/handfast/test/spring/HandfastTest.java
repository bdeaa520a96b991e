package dev.handfast.test.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Inherited;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;
import org.springframework.boot.autoconfigure.ImportAutoConfiguration;
import org.springframework.test.context.ContextCustomizerFactories;

/**
 * Gives the context of a {@code SpringBootTest}, or of a slice such as {@code DataJpaTest}, the
 * starter's beans and a node of its own. That node replaces {@code handfast.url}, is the bean
 * {@link dev.handfast.test.HandfastNode}, and ends with the context.
 */
@Documented
@Inherited
@Retention(RetentionPolicy.RUNTIME)
@Target(ElementType.TYPE)
@ImportAutoConfiguration
@ContextCustomizerFactories(NodeCustomizer.Factory.class)
public @interface HandfastTest {
  /** The node's resources, as {@code NAME=ADDRESS}. Placeholders of properties are resolved. */
  String[] resources() default {};

  /** Its other settings, as {@code KEY=VALUE}, such as {@code resources.shop.outbox=true}. */
  String[] settings() default {};
}
