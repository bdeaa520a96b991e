package dev.handfast.internal.guesses;

import dev.handfast.internal.barrier.Outputs;
import dev.handfast.internal.guesses.LambdaCode.MethodReference;
import java.lang.invoke.MethodType;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.lang.reflect.ParameterizedType;
import java.lang.reflect.Type;
import java.lang.reflect.TypeVariable;
import java.lang.reflect.WildcardType;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.Stream;

/** Finds the type of a call's result, also where the method declares a type variable. */
final class ResultType {
  /** Stands for the result of a function object whose type the compiler has not kept. */
  interface Erased {}

  private ResultType() {}

  /** {@code lambdas} gives the descriptor of the call's argument of a type, if that is a lambda. */
  static Class<?> of(
      MethodReference call, ClassLoader loader, Function<Class<?>, Optional<String>> lambdas)
      throws ClassNotFoundException {
    MethodType erased = MethodType.fromMethodDescriptorString(call.descriptor(), loader);
    if (erased.returnType().isPrimitive() || Outputs.isAsynchronous(erased.returnType())) {
      return erased.returnType();
    }
    Class<?> owner = Class.forName(call.owner().replace('/', '.'), false, loader);
    Method method =
        hierarchy(owner)
            .flatMap(type -> Stream.of(raw(type).getDeclaredMethods()))
            .filter(one -> !one.isBridge() && one.getName().equals(call.name()))
            .filter(one -> erased.parameterList().equals(List.of(one.getParameterTypes())))
            .findFirst()
            .orElse(null);
    if (method == null || !(method.getGenericReturnType() instanceof TypeVariable<?> result)) {
      return erased.returnType();
    }
    Type inherited = resolve(result, owner);
    if (!(inherited instanceof TypeVariable)) {
      return raw(inherited);
    }
    for (Type parameter : method.getGenericParameterTypes()) {
      Method function = functionOf(raw(parameter));
      if (function != null && result.equals(resolve(function.getGenericReturnType(), parameter))) {
        String lambda = lambdas.apply(raw(parameter)).orElse(null);
        return lambda == null
            ? Erased.class
            : MethodType.fromMethodDescriptorString(lambda, loader).returnType();
      }
    }
    return method.equals(functionOf(owner)) && result.getGenericDeclaration() instanceof Class
        ? Erased.class
        : erased.returnType();
  }

  /** Returns the only abstract method of an interface, or null. */
  private static Method functionOf(Class<?> type) {
    List<Method> methods =
        Stream.of(type.getMethods())
            .filter(one -> Modifier.isAbstract(one.getModifiers()))
            .toList();
    return type.isInterface() && methods.size() == 1 ? methods.get(0) : null;
  }

  /** Replaces a type variable by the argument that the context, or a supertype, gives for it. */
  private static Type resolve(Type variable, Type context) {
    Type resolved =
        supertypes(context)
            .map(parent -> resolve(variable, parent))
            .filter(found -> !found.equals(variable))
            .findFirst()
            .orElse(variable);
    int index = List.of(raw(context).getTypeParameters()).indexOf(resolved);
    if (index >= 0 && context instanceof ParameterizedType generic) {
      resolved = generic.getActualTypeArguments()[index];
    }
    return resolved instanceof WildcardType wildcard ? wildcard.getUpperBounds()[0] : resolved;
  }

  private static Stream<Type> hierarchy(Type type) {
    return Stream.concat(Stream.of(type), supertypes(type).flatMap(ResultType::hierarchy));
  }

  private static Stream<Type> supertypes(Type type) {
    return Stream.concat(
        Stream.ofNullable(raw(type).getGenericSuperclass()),
        Stream.of(raw(type).getGenericInterfaces()));
  }

  private static Class<?> raw(Type type) {
    if (type instanceof ParameterizedType generic) {
      return raw(generic.getRawType());
    }
    return type instanceof Class<?> plain ? plain : Object.class;
  }
}
