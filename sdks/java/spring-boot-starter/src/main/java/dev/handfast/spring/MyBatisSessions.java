package dev.handfast.spring;

import java.util.List;
import org.springframework.dao.support.DataAccessUtils;
import org.springframework.dao.support.PersistenceExceptionTranslator;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/**
 * MyBatis keeps a batch and a cache of results for each Spring transaction. In a block or a
 * handler, they would outlast their method. Its synchronization has no `flush`, so this uses
 * reflection.
 */
final class MyBatisSessions {
  private static final String HOLDER = "org.mybatis.spring.SqlSessionHolder";

  private MyBatisSessions() {}

  static void flushAndClear() {
    for (Object holder : List.copyOf(TransactionSynchronizationManager.getResourceMap().values())) {
      if (holder.getClass().getName().equals(HOLDER)) {
        flushAndClear(holder);
      }
    }
  }

  private static void flushAndClear(Object holder) {
    Object session = call(holder, "getSqlSession");
    try {
      // Another executor has nothing to send, and may close the statement of an open cursor.
      if (call(holder, "getExecutorType") instanceof Enum<?> type && type.name().equals("BATCH")) {
        call(session, "flushStatements");
      }
    } catch (RuntimeException e) {
      Object translator = call(holder, "getPersistenceExceptionTranslator");
      throw translator == null
          ? e
          : DataAccessUtils.translateIfNecessary(e, (PersistenceExceptionTranslator) translator);
    }
    call(session, "clearCache");
  }

  private static Object call(Object target, String method) {
    return ReflectionUtils.invokeMethod(ClassUtils.getMethod(target.getClass(), method), target);
  }
}
