/** Sets up tests of a Spring Boot application. Only this package needs Spring. */
package dev.handfast.test.spring;
