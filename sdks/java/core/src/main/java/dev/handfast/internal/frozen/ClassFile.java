package dev.handfast.internal.frozen;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.Set;

/** Reads how the methods of a compiled class end. */
final class ClassFile {
  private static final int UTF8 = 1;
  private static final int LONG = 5;
  private static final int DOUBLE = 6;
  private static final int METHOD = 10;
  private static final int INTERFACE_METHOD = 11;
  private static final int DYNAMIC_CALL = 18;

  private static final int POP_AND_RETURN = 0x57b1;
  private static final byte INVOKE_VIRTUAL = (byte) 0xb6;
  private static final byte INVOKE_STATIC = (byte) 0xb8;
  private static final byte INVOKE_INTERFACE = (byte) 0xb9;
  private static final byte INVOKE_DYNAMIC = (byte) 0xba;

  /** These methods of Netty's futures wait, throw the failure, and return the same future. */
  private static final Set<String> WAITING_METHODS = Set.of("sync", "syncUninterruptibly");

  /** A method, with its class as in a class file. */
  record MethodReference(String owner, String name, String descriptor) {}

  private final ByteBuffer bytes;
  private final Integer bootstrapsOffset;
  private final int[] constantOffsets;
  private final Map<String, Integer> codeOffsets = new HashMap<>();

  ClassFile(byte[] file) throws IOException {
    bytes = ByteBuffer.wrap(file);
    skip(8); // The magic number and the version.
    constantOffsets = new int[bytes.getChar()];
    readConstants();
    skip(6); // The flags, the class and its superclass.
    skip(2 * bytes.getChar()); // The interfaces.
    readMembers(); // The fields.
    readMembers(); // The methods.
    bootstrapsOffset = readAttributes().get("BootstrapMethods");
  }

  /** Returns the call in a lambda of one expression that drops its result. */
  Optional<MethodReference> droppedCall(String method) {
    Integer code = codeOffsets.get(method);
    if (code == null) {
      return Optional.empty();
    }
    int length = bytes.getInt(code + 4);
    int end = code + 8 + length;
    int pop = end - 2;
    if (bytes.getChar(pop) != POP_AND_RETURN || endsWithBrace(end, length)) {
      return Optional.empty();
    }
    if (bytes.get(pop - 5) == INVOKE_INTERFACE && bytes.get(pop - 1) == 0) {
      return methodOf(bytes.getChar(pop - 4));
    }
    boolean isCall = bytes.get(pop - 3) >= INVOKE_VIRTUAL && bytes.get(pop - 3) <= INVOKE_STATIC;
    return isCall ? methodOf(bytes.getChar(pop - 2)) : Optional.empty();
  }

  /** Returns the inferred descriptor of the last lambda of this type that a method creates. */
  Optional<String> lambdaIn(String method, Class<?> type) {
    int start = codeOffsets.get(method) + 8;
    for (int at = start + bytes.getInt(start - 4) - 5; at >= start; at--) {
      int constant = bytes.getChar(at + 1);
      if (bytes.get(at) == INVOKE_DYNAMIC
          && bytes.getChar(at + 3) == 0
          && constant < constantOffsets.length
          && bytes.get(constantOffsets[constant]) == DYNAMIC_CALL) {
        int nameAndType = bytes.getChar(constantOffsets[constant] + 3);
        if (text(bytes.getChar(constantOffsets[nameAndType] + 3))
            .endsWith(")" + type.descriptorString())) {
          return Optional.of(inferredDescriptor(bytes.getChar(constantOffsets[constant] + 1)));
        }
      }
    }
    return Optional.empty();
  }

  private String inferredDescriptor(int bootstrap) {
    bytes.position(bootstrapsOffset + 2);
    for (int left = bootstrap; left > 0; left--) {
      skip(2); // The factory.
      skip(2 * bytes.getChar()); // Its arguments.
    }
    skip(8); // The factory, the count, the erased descriptor and the implementation.
    return text(bytes.getChar(constantOffsets[bytes.getChar()] + 1));
  }

  /** A block returns on a line of its own. Its last statement may leave work running on purpose. */
  private boolean endsWithBrace(int codeEnd, int codeLength) {
    bytes.position(codeEnd);
    skip(8 * bytes.getChar()); // The exception handlers.
    Integer lines = readAttributes().get("LineNumberTable");
    if (lines == null || bytes.getChar(lines) < 2) {
      return false;
    }
    // An entry has an offset and a line. An expression of several lines returns on its first.
    int last = lines + 4 * bytes.getChar(lines) - 2;
    boolean isLaterLine = bytes.getChar(last + 2) > bytes.getChar(last - 2);
    return bytes.getChar(last) == codeLength - 1 && isLaterLine;
  }

  private Optional<MethodReference> methodOf(int constant) {
    int tag = constant < constantOffsets.length ? bytes.get(constantOffsets[constant]) : 0;
    if (tag != METHOD && tag != INTERFACE_METHOD) {
      return Optional.empty();
    }
    int ownerClass = bytes.getChar(constantOffsets[constant] + 1);
    int nameAndType = bytes.getChar(constantOffsets[constant] + 3);
    String owner = text(bytes.getChar(constantOffsets[ownerClass] + 1));
    String name = text(bytes.getChar(constantOffsets[nameAndType] + 1));
    String descriptor = text(bytes.getChar(constantOffsets[nameAndType] + 3));
    boolean hasWaited = WAITING_METHODS.contains(name) && descriptor.equals("()L" + owner + ";");
    return hasWaited ? Optional.empty() : Optional.of(new MethodReference(owner, name, descriptor));
  }

  private void readConstants() throws IOException {
    int index = 1;
    while (index < constantOffsets.length) {
      constantOffsets[index] = bytes.position();
      int tag = bytes.get();
      skip(constantSize(tag));
      index += tag == LONG || tag == DOUBLE ? 2 : 1;
    }
  }

  private int constantSize(int tag) throws IOException {
    return switch (tag) {
      case UTF8 -> bytes.getChar();
      case 7, 8, 16, 19, 20 -> 2;
      case 15 -> 3;
      case 3, 4, 9, METHOD, INTERFACE_METHOD, 12, 17, DYNAMIC_CALL -> 4;
      case LONG, DOUBLE -> 8;
      default -> throw new IOException("a constant has the unknown tag " + tag);
    };
  }

  private void readMembers() {
    for (int left = bytes.getChar(); left > 0; left--) {
      skip(2); // The flags.
      String name = text(bytes.getChar());
      skip(2); // The descriptor.
      codeOffsets.put(name, readAttributes().get("Code"));
    }
  }

  /** Returns the offset of each attribute's content. */
  private Map<String, Integer> readAttributes() {
    Map<String, Integer> offsets = new HashMap<>();
    for (int left = bytes.getChar(); left > 0; left--) {
      String name = text(bytes.getChar());
      int length = bytes.getInt();
      offsets.put(name, bytes.position());
      skip(length);
    }
    return offsets;
  }

  private String text(int constant) {
    int offset = constantOffsets[constant];
    return new String(bytes.array(), offset + 3, bytes.getChar(offset + 1), UTF_8);
  }

  private void skip(int count) {
    bytes.position(bytes.position() + count);
  }
}
