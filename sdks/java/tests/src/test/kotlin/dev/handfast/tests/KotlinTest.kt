package dev.handfast.tests

import dev.handfast.AbortedException
import dev.handfast.OnExhausted
import dev.handfast.SagaRun
import dev.handfast.jackson.Jackson3Codec
import dev.handfast.saga.Saga
import dev.handfast.test.HandfastNode
import java.io.File
import java.math.BigDecimal
import org.junit.jupiter.api.Assertions.assertEquals
import org.junit.jupiter.api.Assertions.assertTrue
import org.junit.jupiter.api.Test
import org.junit.jupiter.api.assertThrows
import org.junit.jupiter.api.extension.RegisterExtension
import tools.jackson.databind.json.JsonMapper

data class Order(val card: String, val price: BigDecimal, val coupon: String?, val count: Int = 1)

class KotlinTest {
  @JvmField @RegisterExtension val node: HandfastNode = HandfastNode.builder().build()

  private object provider {
    fun charge(order: Order, key: String): Order = order.also { assertEquals(36, key.length) }

    fun refund(key: String) = assertEquals(36, key.length)
  }

  @Test
  fun aDataClassIsInputAndOutput() {
    val saga = Saga.of("order", 1, Order::class.java)
    val charge =
        saga
            .external("charge", Order::class.java) { provider.charge(it.input(), it.key()) }
            .undo { call -> provider.refund(call.key()) }
    node.worker(saga.onExhausted(OnExhausted.ABORT))
    val hf = node.client()

    val order = Order("visa", BigDecimal("19.90"), coupon = null, count = 2)
    assertEquals(order, saga.submit(hf, "whole", order).output(charge))

    val sparse = SagaRun.of("order").input(mapOf("card" to "visa", "price" to "19.90"))
    assertEquals(order.copy(count = 1), hf.runSaga(sparse).output(charge))

    val withoutCard = SagaRun.of("order").input(mapOf("price" to 1))
    val aborted = assertThrows<AbortedException> { hf.runSaga(withoutCard) }
    assertEquals("service_refused", aborted.code())

    val withoutModule = Jackson3Codec(JsonMapper.builder().build())
    val mistake = assertThrows<IllegalArgumentException> { saga.definition(withoutModule) }
    assertTrue("jackson-module-kotlin" in mistake.message.orEmpty(), mistake.message)

    assertIsInManual()
  }

  private fun assertIsInManual() {
    val spaces = Regex("\\s")
    val code = File("src/test/kotlin/dev/handfast/tests/KotlinTest.kt").readText()
    val page = File("../../../docs/reference/java-sagas.md").readText()
    for (part in page.substringAfter("```kotlin").substringBefore("```").split("\n\n")) {
      assertTrue(part.replace(spaces, "") in code.replace(spaces, ""), part)
    }
  }
}
