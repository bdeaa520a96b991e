package dev.handfast.internal.guesses;

import java.lang.classfile.Attributes;
import java.lang.classfile.ClassFile;
import java.lang.classfile.Instruction;
import java.lang.classfile.Opcode;
import java.lang.classfile.attribute.CodeAttribute;
import java.lang.classfile.attribute.LineNumberInfo;
import java.lang.classfile.attribute.LineNumberTableAttribute;
import java.lang.classfile.instruction.InvokeDynamicInstruction;
import java.lang.classfile.instruction.InvokeInstruction;
import java.lang.constant.MethodTypeDesc;
import java.util.List;
import java.util.Optional;
import java.util.Set;

/** The compiled body of a lambda. */
final class LambdaCode {
  /** These methods of Netty's futures wait, throw the failure, and return the same future. */
  private static final Set<String> WAITING_METHODS = Set.of("sync", "syncUninterruptibly");

  /** LambdaMetafactory takes the erased type, the implementation, and then the inferred type. */
  private static final int INFERRED_TYPE_INDEX = 2;

  /** A method, with its class as in a class file. */
  record MethodReference(String owner, String name, String descriptor) {}

  private final CodeAttribute code;
  private final List<Instruction> lastToFirst;

  private LambdaCode(CodeAttribute code) {
    this.code = code;
    lastToFirst =
        code.elementStream()
            .filter(Instruction.class::isInstance)
            .map(Instruction.class::cast)
            .toList()
            .reversed();
  }

  /** Is empty if the class file lacks the method. */
  static Optional<LambdaCode> of(byte[] classFile, String methodName) {
    return ClassFile.of().parse(classFile).methods().stream()
        .filter(method -> method.methodName().equalsString(methodName))
        .findAny()
        .flatMap(method -> method.findAttribute(Attributes.code()))
        .map(LambdaCode::new);
  }

  /** Returns the call in a lambda of one expression that drops its result. */
  Optional<MethodReference> droppedCall() {
    boolean dropsValue =
        lastToFirst.size() > 2
            && lastToFirst.get(0).opcode() == Opcode.RETURN
            && lastToFirst.get(1).opcode() == Opcode.POP;
    if (!dropsValue || endsWithBrace() || !(lastToFirst.get(2) instanceof InvokeInstruction call)) {
      return Optional.empty();
    }
    String owner = call.owner().asInternalName();
    String name = call.name().stringValue();
    String descriptor = call.type().stringValue();
    boolean hasWaited = WAITING_METHODS.contains(name) && descriptor.equals("()L" + owner + ";");
    return hasWaited ? Optional.empty() : Optional.of(new MethodReference(owner, name, descriptor));
  }

  /** Returns the inferred descriptor of the last lambda of this type that the body creates. */
  Optional<String> innerLambda(Class<?> type) {
    for (Instruction instruction : lastToFirst) {
      if (instruction instanceof InvokeDynamicInstruction creation
          && creation.typeSymbol().returnType().descriptorString().equals(type.descriptorString())
          && creation.bootstrapArgs().get(INFERRED_TYPE_INDEX) instanceof MethodTypeDesc inferred) {
        return Optional.of(inferred.descriptorString());
      }
    }
    return Optional.empty();
  }

  /** A block returns on a line of its own. Its last statement may leave work running on purpose. */
  private boolean endsWithBrace() {
    List<LineNumberInfo> lines =
        code.findAttribute(Attributes.lineNumberTable())
            .map(LineNumberTableAttribute::lineNumbers)
            .orElse(List.of());
    if (lines.size() < 2) {
      return false;
    }
    // An expression of several lines returns on its first.
    boolean isLaterLine = lines.getLast().lineNumber() > lines.get(lines.size() - 2).lineNumber();
    return lines.getLast().startPc() == code.codeLength() - 1 && isLaterLine;
  }
}
