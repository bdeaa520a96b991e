package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.UTF_8;

import jakarta.servlet.ServletOutputStream;
import jakarta.servlet.WriteListener;
import jakarta.servlet.http.HttpServletResponse;
import jakarta.servlet.http.HttpServletResponseWrapper;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.OutputStreamWriter;
import java.io.PrintWriter;
import java.net.URLDecoder;
import java.net.URLEncoder;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;

/** Holds a body back until it is stored, unless it is too large for that. */
final class HeldResponse extends HttpServletResponseWrapper {
  static final String STORED_HEADER = "Idempotency-Stored";
  // The container writes an error page after the filter has returned. So a stored response has this
  // header in place of the page, with the message after the `=`, and a replay asks for a new page.
  private static final String ERROR_PAGE_HEADER = "handfast-send-error";

  private final HttpServletResponse real;
  private final int bytesMax;
  // Those of earlier filters, which set them again for a replay.
  private final Map<String, List<String>> outerHeaders;
  private final ByteArrayOutputStream held = new ByteArrayOutputStream();
  private final ServletOutputStream output = new BodyStream();
  private PrintWriter writer;
  private String errorPage;
  private volatile boolean isReleased;

  HeldResponse(HttpServletResponse real, int bytesMax) {
    super(real);
    this.real = real;
    this.bytesMax = bytesMax;
    this.outerHeaders = currentHeaders();
  }

  /** Sends a response that the application has not written. */
  static void send(Reply reply, HttpServletResponse response) throws IOException {
    Map<String, String> headers = new HashMap<>(reply.headers());
    String errorPage = headers.remove(ERROR_PAGE_HEADER);
    headers.forEach(response::setHeader);
    if (errorPage == null) {
      response.setStatus(reply.status());
      response.getOutputStream().write(reply.body());
    } else if (errorPage.startsWith("message=")) {
      response.sendError(reply.status(), URLDecoder.decode(errorPage.split("=", 2)[1], UTF_8));
    } else {
      response.sendError(reply.status());
    }
  }

  private Map<String, List<String>> currentHeaders() {
    Map<String, List<String>> headers = new HashMap<>();
    for (String name : real.getHeaderNames()) {
      headers.put(name.toLowerCase(Locale.ROOT), List.copyOf(real.getHeaders(name)));
    }
    // Containers keep it apart from the other headers.
    if (real.getContentType() != null) {
      headers.put("content-type", List.of(real.getContentType()));
    }
    return headers;
  }

  /** What the application has responded. */
  Reply toReply() {
    flushWriter();
    Map<String, String> headers = new HashMap<>();
    currentHeaders()
        .forEach(
            (name, values) -> {
              if (!values.equals(outerHeaders.get(name))) {
                headers.put(name, String.join(", ", values));
              }
            });
    if (errorPage != null) {
      headers.put(ERROR_PAGE_HEADER, errorPage);
    }
    // An error page or a redirect commits the response, and drops what was written.
    byte[] body = real.isCommitted() ? new byte[0] : held.toByteArray();
    return new Reply(real.getStatus(), headers, isReleased ? null : body);
  }

  /** Sends what is held, and lets all later bytes pass. */
  void release() throws IOException {
    flushWriter();
    releaseBytes();
  }

  private synchronized void releaseBytes() throws IOException {
    if (!isReleased) {
      isReleased = true;
      if (held.size() > 0 && !real.isCommitted()) {
        held.writeTo(real.getOutputStream());
      }
    }
  }

  /** Sends another response instead. Returns false if it is too late for that. */
  boolean replaceWith(Reply reply) throws IOException {
    if (real.isCommitted() || isReleased) {
      return false;
    }
    reset();
    outerHeaders.forEach((name, values) -> values.forEach(value -> real.addHeader(name, value)));
    send(reply, real);
    return true;
  }

  private void flushWriter() {
    if (writer != null) {
      writer.flush();
    }
  }

  @Override
  public ServletOutputStream getOutputStream() {
    return output;
  }

  @Override
  public PrintWriter getWriter() throws IOException {
    if (writer == null) {
      // As in the container, this puts the charset into the Content-Type.
      setCharacterEncoding(getCharacterEncoding());
      writer = new PrintWriter(new OutputStreamWriter(output, getCharacterEncoding()));
    }
    return writer;
  }

  @Override
  public void sendError(int status) throws IOException {
    super.sendError(status);
    errorPage = "default";
  }

  @Override
  public void sendError(int status, String message) throws IOException {
    super.sendError(status, message);
    errorPage = message == null ? "default" : "message=" + URLEncoder.encode(message, UTF_8);
  }

  @Override
  public void flushBuffer() throws IOException {
    flushWriter();
    output.flush();
  }

  @Override
  public void resetBuffer() {
    flushWriter();
    held.reset();
    super.resetBuffer();
  }

  @Override
  public void reset() {
    resetBuffer();
    writer = null;
    super.reset();
  }

  private final class BodyStream extends ServletOutputStream {
    @Override
    public void write(int oneByte) throws IOException {
      write(new byte[] {(byte) oneByte}, 0, 1);
    }

    @Override
    public void write(byte[] bytes, int offset, int length) throws IOException {
      synchronized (HeldResponse.this) {
        if (!isReleased && (long) held.size() + length <= bytesMax) {
          held.write(bytes, offset, length);
          return;
        } else if (!isReleased) {
          real.setHeader(STORED_HEADER, "false");
          releaseBytes();
        }
      }
      real.getOutputStream().write(bytes, offset, length);
    }

    @Override
    public void flush() throws IOException {
      if (isReleased) {
        real.flushBuffer();
      }
    }

    @Override
    public boolean isReady() {
      return true;
    }

    @Override
    public void setWriteListener(WriteListener listener) {
      try {
        listener.onWritePossible();
      } catch (IOException e) {
        listener.onError(e);
      }
    }
  }
}
