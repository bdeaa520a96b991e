package dev.handfast.conformance;

import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.ProblemException;
import dev.handfast.UnreachableException;
import dev.handfast.internal.Json;
import dev.handfast.internal.JsonObject;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.io.UncheckedIOException;
import java.util.Map;

/** The program that the conformance suite drives. The protocol is in sdks/conformance/README.md. */
public final class Main {
  private static final BufferedReader LINES =
      new BufferedReader(new InputStreamReader(System.in, UTF_8));
  private static final PrintStream RESULTS = new PrintStream(System.out, true, UTF_8);

  private Main() {}

  public static void main(String[] args) {
    // The scenarios ask for most errors.
    java.util.logging.LogManager.getLogManager().reset();
    while (true) {
      write(run(new Command(JsonObject.parse(readLine()))));
    }
  }

  private static Object run(Command command) {
    try {
      return switch (command.fields().text("op")) {
        case "submit" -> Runs.submit(command);
        case "snapshot" -> Runs.snapshot(command);
        case "saga" -> Runs.saga(command);
        case "start" -> Runs.start(command);
        case "wait" -> Runs.await(command);
        case "signal" -> Runs.signal(command);
        case "cancel" -> Runs.cancel(command);
        case "cancel_run" -> Runs.cancelRun(command);
        case "session" -> new SessionCommand(command).run();
        case "serve" -> Server.serve(command);
        case "append" -> EventCommands.append(command);
        case "follow" -> EventCommands.follow(command);
        case "consume" -> EventCommands.consume(command);
        case "project" -> EventCommands.project(command);
        case "cut" -> EventCommands.cut(command);
        default -> SagaCommands.run(command);
      };
    } catch (ProblemException e) {
      return Map.of("error", e.code());
    } catch (UnreachableException e) {
      return Map.of("error", "other", "message", e.toString(), "unreachable", true);
    } catch (Exception e) {
      return Map.of("error", "other", "message", e.toString());
    }
  }

  static String readLine() {
    try {
      String line = LINES.readLine();
      if (line == null) {
        System.exit(0);
      }
      return line;
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  static void write(Object result) {
    RESULTS.println(Json.write(result));
  }
}
