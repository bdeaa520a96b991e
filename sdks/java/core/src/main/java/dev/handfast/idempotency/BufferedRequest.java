package dev.handfast.idempotency;

import static java.nio.charset.StandardCharsets.ISO_8859_1;
import static java.nio.charset.StandardCharsets.UTF_8;

import dev.handfast.internal.Json;
import jakarta.servlet.AsyncContext;
import jakarta.servlet.ReadListener;
import jakarta.servlet.ServletException;
import jakarta.servlet.ServletInputStream;
import jakarta.servlet.ServletRequest;
import jakarta.servlet.ServletResponse;
import jakarta.servlet.http.HttpServletRequest;
import jakarta.servlet.http.HttpServletRequestWrapper;
import jakarta.servlet.http.Part;
import java.io.BufferedReader;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.InputStream;
import java.io.InputStreamReader;
import java.net.URLDecoder;
import java.nio.charset.Charset;
import java.util.Arrays;
import java.util.Collection;
import java.util.Collections;
import java.util.Enumeration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Stream;

/** A request whose body has been read to its end, and which gives that body out again. */
final class BufferedRequest extends HttpServletRequestWrapper {
  private static final String FORM = "application/x-www-form-urlencoded";
  // Tomcat's default, since the container no longer sees the form.
  private static final int FORM_FIELDS_MAX = 10_000;

  /** What makes two bodies the same. It is longer than the limit if the body is. */
  final byte[] content;

  /** It is null until the request runs under its key. */
  volatile KeyedExchange exchange;

  private final byte[] body;
  private final boolean isForm;
  private final ServletInputStream input;
  private BufferedReader reader;
  private Map<String, String[]> formFields;
  private boolean arePartsRefused;

  /** The container has refused the size or the number of an upload's parts. */
  static final class UploadTooLargeException extends IOException {
    private static final long serialVersionUID = 1;
  }

  BufferedRequest(HttpServletRequest request, String mediaType, int bytesMax) throws IOException {
    super(request);
    int bytesToRead = (int) Math.min(bytesMax + 1L, Integer.MAX_VALUE);
    Collection<Part> parts = mediaType.equals("multipart/form-data") ? partsOrNull() : null;
    body = parts == null ? readBody(request, bytesToRead) : new byte[0];
    isForm = mediaType.equals(FORM) && request.getMethod().equals("POST");
    input = new BodyStream(new ByteArrayInputStream(body));
    if (parts != null) {
      content = contentOf(parts, bytesToRead);
    } else if (body.length == 0 && mediaType.equals(FORM)) {
      // An earlier filter, such as a check against CSRF, may have had the form parsed.
      Map<String, Object> fields = new TreeMap<>();
      request.getParameterMap().forEach((name, values) -> fields.put(name, List.of(values)));
      content = fields.isEmpty() ? body : Json.write(fields).getBytes(UTF_8);
    } else if (body.length == 0 && request.getContentLengthLong() > 0) {
      if (mediaType.equals("multipart/form-data")) {
        throw unreadable(new IOException("the container cannot read the form"));
      }
      throw new IllegalStateException(
          "an earlier filter has consumed the request's body: put the IdempotencyFilter before it");
    } else {
      content = body;
    }
  }

  /** The container parses parts only from its own stream, so it must do that first. */
  private Collection<Part> partsOrNull() throws IOException {
    try {
      return getParts();
    } catch (IllegalStateException | ServletException e) {
      // The servlet takes no parts, or gets this error too when it asks for them.
      arePartsRefused = e instanceof IllegalStateException;
      return null;
    }
  }

  private byte[] readBody(HttpServletRequest request, int bytesToRead) throws IOException {
    try {
      return request.getInputStream().readNBytes(bytesToRead);
    } catch (IOException e) {
      throw unreadable(e);
    }
  }

  /** A container consumes or closes the body of an upload that exceeds its limits. */
  private IOException unreadable(IOException failure) {
    return arePartsRefused ? new UploadTooLargeException() : failure;
  }

  private static byte[] contentOf(Collection<Part> parts, int bytesToRead) throws IOException {
    ByteArrayOutputStream all = new ByteArrayOutputStream();
    for (Part part : parts) {
      List<String> head =
          Arrays.asList(part.getName(), part.getSubmittedFileName(), part.getContentType());
      all.writeBytes(Json.write(head).getBytes(UTF_8));
      try (InputStream data = part.getInputStream()) {
        all.writeBytes(Fingerprint.sized(data.readNBytes(Math.max(bytesToRead - all.size(), 0))));
      }
    }
    return all.toByteArray();
  }

  @Override
  public ServletInputStream getInputStream() {
    return input;
  }

  @Override
  public BufferedReader getReader() {
    if (reader == null) {
      reader = new BufferedReader(new InputStreamReader(input, charset()));
    }
    return reader;
  }

  private Charset charset() {
    return getCharacterEncoding() == null ? ISO_8859_1 : Charset.forName(getCharacterEncoding());
  }

  @Override
  public Map<String, String[]> getParameterMap() {
    if (!isForm) {
      return super.getParameterMap();
    } else if (formFields == null) {
      formFields = parseForm();
    }
    Map<String, String[]> all = new LinkedHashMap<>(super.getParameterMap());
    formFields.forEach((name, values) -> all.merge(name, values, BufferedRequest::concat));
    return Collections.unmodifiableMap(all);
  }

  private Map<String, String[]> parseForm() {
    Map<String, String[]> fields = new LinkedHashMap<>();
    String[] pairs = new String(body, charset()).split("&", FORM_FIELDS_MAX + 1);
    if (pairs.length > FORM_FIELDS_MAX) {
      throw new IllegalStateException("the form has more than " + FORM_FIELDS_MAX + " fields");
    }
    for (String pair : pairs) {
      String[] halves = pair.split("=", 2);
      if (!halves[0].isEmpty()) {
        String[] value = {halves.length == 1 ? "" : URLDecoder.decode(halves[1], charset())};
        fields.merge(URLDecoder.decode(halves[0], charset()), value, BufferedRequest::concat);
      }
    }
    return fields;
  }

  private static String[] concat(String[] first, String[] second) {
    return Stream.concat(Stream.of(first), Stream.of(second)).toArray(String[]::new);
  }

  @Override
  public String getParameter(String name) {
    String[] values = getParameterValues(name);
    return values == null || values.length == 0 ? null : values[0];
  }

  @Override
  public String[] getParameterValues(String name) {
    return getParameterMap().get(name);
  }

  @Override
  public Enumeration<String> getParameterNames() {
    return Collections.enumeration(getParameterMap().keySet());
  }

  @Override
  public AsyncContext startAsync() {
    // The container would hand out its own request and response.
    return exchange == null ? super.startAsync() : startAsync(this, exchange.response);
  }

  @Override
  public AsyncContext startAsync(ServletRequest request, ServletResponse response) {
    AsyncContext context = super.startAsync(request, response);
    return exchange == null ? context : exchange.watch(context);
  }

  @Override
  public AsyncContext getAsyncContext() {
    return exchange == null ? super.getAsyncContext() : exchange.wrap(super.getAsyncContext());
  }

  private static final class BodyStream extends ServletInputStream {
    private final ByteArrayInputStream bytes;

    BodyStream(ByteArrayInputStream bytes) {
      this.bytes = bytes;
    }

    @Override
    public int read() {
      return bytes.read();
    }

    @Override
    public int read(byte[] into, int offset, int length) {
      return bytes.read(into, offset, length);
    }

    @Override
    public boolean isFinished() {
      return bytes.available() == 0;
    }

    @Override
    public boolean isReady() {
      return true;
    }

    @Override
    public void setReadListener(ReadListener listener) {
      try {
        if (!isFinished()) {
          listener.onDataAvailable();
        }
        listener.onAllDataRead();
      } catch (IOException e) {
        listener.onError(e);
      }
    }
  }
}
