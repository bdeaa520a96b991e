import java.lang.reflect.Executable;
import java.lang.reflect.Field;
import java.lang.reflect.Member;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.Type;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Prints the public names in directories of classes, in the form that ../listing.rs describes. */
class Names {
  public static void main(String[] directories) throws Exception {
    for (String directory : directories) {
      Path root = Path.of(directory);
      try (Stream<Path> files = Files.walk(root)) {
        for (Path file : files.toList()) {
          String name = root.relativize(file).toString().replace('/', '.');
          if (name.endsWith(".class") && !name.contains(".internal.") && !name.contains("-")) {
            name = name.substring(0, name.length() - ".class".length());
            Class<?> type = Class.forName(name, false, ClassLoader.getSystemClassLoader());
            if (isPublic(type)) {
              list(type);
            }
          }
        }
      }
    }
  }

  static boolean isVisible(int modifiers) {
    return Modifier.isPublic(modifiers) || Modifier.isProtected(modifiers);
  }

  static boolean isPublic(Class<?> type) {
    return type == null || isVisible(type.getModifiers()) && isPublic(type.getEnclosingClass());
  }

  static void emit(Class<?> type, String member, String fact) {
    // A type that moves is missed under its own name, so signatures need no packages.
    String rest = (member + "\t" + fact).replaceAll("\\b([a-z][a-z0-9]*\\.)+(?=[A-Z])", "");
    System.out.println(type.getName() + "\t" + rest);
  }

  static String names(Type[] types) {
    return Stream.of(types).map(Type::getTypeName).collect(Collectors.joining(", "));
  }

  static void list(Class<?> type) {
    String kind = type.isInterface() ? "interface" : "class";
    emit(type, "", (kind + " " + names(type.getTypeParameters())).strip());
    if (!Modifier.isFinal(type.getModifiers()) && !type.isSealed()) {
      emit(type, "", "extensible");
    }
    listSupertypes(type, type);
    emit(type, "", ("requires " + String.join(" ", required(type))).strip());
    List<Member> members = new ArrayList<>(List.of(type.getDeclaredConstructors()));
    members.addAll(List.of(type.getMethods()));
    members.addAll(List.of(type.getFields()));
    members.addAll(List.of(type.getDeclaredMethods()));
    members.addAll(List.of(type.getDeclaredFields()));
    for (Member member : members) {
      boolean isOurs = member.getDeclaringClass().getName().startsWith("dev.handfast.");
      if (isOurs && isVisible(member.getModifiers()) && !member.isSynthetic()) {
        listMember(type, member);
      }
    }
  }

  static void listSupertypes(Class<?> type, Class<?> of) {
    for (Class<?> parent :
        Stream.concat(Stream.ofNullable(of.getSuperclass()), Stream.of(of.getInterfaces()))
            .toList()) {
      if (isPublic(parent) && !parent.getName().matches(".*\\.(internal\\..*|Object)")) {
        emit(type, "", "is " + parent.getName());
      }
      listSupertypes(type, parent);
    }
  }

  /** The cases that a switch must name, or the methods that an implementation must have. */
  static TreeSet<String> required(Class<?> type) {
    TreeSet<String> required = new TreeSet<>();
    if (type.isEnum()) {
      Stream.of(type.getFields())
          .filter(Field::isEnumConstant)
          .forEach(constant -> required.add(constant.getName()));
    } else if (type.isSealed()) {
      Stream.of(type.getPermittedSubclasses())
          .filter(Names::isPublic)
          .forEach(subclass -> required.add(subclass.getSimpleName()));
    } else {
      Stream.concat(Stream.of(type.getMethods()), Stream.of(type.getDeclaredMethods()))
          .filter(method -> Modifier.isAbstract(method.getModifiers()))
          .filter(method -> method.getDefaultValue() == null)
          .forEach(method -> required.add(signature(method).replace(" ", "")));
    }
    return required;
  }

  static String signature(Executable executable) {
    String name = executable instanceof Method ? executable.getName() : "new";
    String parameters = names(executable.getGenericParameterTypes());
    return name + "(" + parameters + (executable.isVarArgs() ? "..." : "") + ")";
  }

  static void listMember(Class<?> type, Member member) {
    int shown = Modifier.STATIC | Modifier.PROTECTED | Modifier.FINAL;
    String fact = Modifier.toString(member.getModifiers() & shown);
    if (member instanceof Field field) {
      fact += " " + field.getGenericType().getTypeName();
      emit(type, "." + field.getName(), fact.strip());
    } else if (member instanceof Executable executable) {
      if (executable instanceof Method method) {
        fact += " " + method.getGenericReturnType().getTypeName();
      }
      String thrown = names(executable.getGenericExceptionTypes());
      fact += thrown.isEmpty() ? "" : " throws " + thrown;
      emit(type, "." + signature(executable), fact.strip());
    }
  }
}
