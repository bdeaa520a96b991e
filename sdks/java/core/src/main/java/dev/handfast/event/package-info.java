/** The event store, consumer groups, participants and read models. */
package dev.handfast.event;
