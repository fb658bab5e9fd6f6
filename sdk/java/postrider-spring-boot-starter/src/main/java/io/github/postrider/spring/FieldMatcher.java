package io.github.postrider.spring;

import java.lang.invoke.MethodHandles;
import java.lang.reflect.Field;
import java.util.HashMap;
import java.util.Map;
import java.util.Objects;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.UnaryOperator;
import org.jspecify.annotations.Nullable;
import org.springframework.asm.ClassWriter;
import org.springframework.asm.Label;
import org.springframework.asm.MethodVisitor;
import org.springframework.asm.Opcodes;
import org.springframework.asm.Type;
import org.springframework.core.NativeDetector;
import org.springframework.util.ClassUtils;
import org.springframework.util.ConcurrentReferenceHashMap;

/**
 * Generates a test of whether an object's fields still hold the values of an array. It runs for every entity at
 * every write, where reflection and method handles take several times as long.
 *
 * <p>The test waits mostly for memory, and Hibernate's arrays and boxed values are scattered over the heap. So
 * each test is one small object with an unboxed copy of the values, and reads only itself and the entity.
 */
final class FieldMatcher {
  /** The test of one object. {@code expect} copies an array's values. Nothing matches a null array. */
  record Snapshot(Consumer<Object @Nullable []> expect, BooleanSupplier matches) {
    Snapshot and(Snapshot other) {
      BooleanSupplier first = matches;
      BooleanSupplier second = other.matches;
      return new Snapshot(expect.andThen(other.expect), () -> first.getAsBoolean() && second.getAsBoolean());
    }
  }

  private static final Snapshot ALWAYS = new Snapshot(values -> {}, () -> true);
  private static final Snapshot NEVER = new Snapshot(values -> {}, () -> false);
  private static final String OBJECT = "java/lang/Object";
  private static final Map<Map<Integer, Field>, Function<Object, Snapshot>> CACHE = new ConcurrentReferenceHashMap<>();

  private final ClassWriter type = new ClassWriter(ClassWriter.COMPUTE_FRAMES);
  private final Map<Integer, Field> fields;
  private final Type owner;
  private final String name;

  private FieldMatcher(Class<?> owner, Map<Integer, Field> all) {
    this.owner = Type.getType(owner);
    name = this.owner.getInternalName() + "$FieldMatcher";
    fields = new HashMap<>(all);
    fields.values().removeIf(field -> !field.getDeclaringClass().equals(owner));
  }

  /** Takes the fields by their index in the array. If their class is in another module, nothing matches. */
  static Function<Object, Snapshot> of(Map<Integer, Field> fields) {
    return Objects.requireNonNull(CACHE.computeIfAbsent(fields, _ ->
        fields.values().stream().map(Field::getDeclaringClass).distinct().map(owner -> load(owner, fields))
            .reduce((first, second) -> object -> first.apply(object).and(second.apply(object)))
            .orElse(object -> ALWAYS)));
  }

  @SuppressWarnings("unchecked")
  private static Function<Object, Snapshot> load(Class<?> owner, Map<Integer, Field> fields) {
    if (NativeDetector.inNativeImage()) {
      return object -> NEVER;
    }
    try {
      byte[] code = new FieldMatcher(owner, fields).generate();
      // A nestmate can read private fields.
      var factory = (UnaryOperator<Object>) MethodHandles.privateLookupIn(owner, MethodHandles.lookup())
          .defineHiddenClass(code, true, MethodHandles.Lookup.ClassOption.NESTMATE)
          .lookupClass().getConstructor().newInstance();
      return object -> {
        Object test = factory.apply(object);
        return new Snapshot((Consumer<Object @Nullable []>) test, (BooleanSupplier) test);
      };
    } catch (ReflectiveOperationException e) {
      return object -> NEVER;
    }
  }

  // The entity's class loader may not see the starter, so the class implements only interfaces of the JDK.
  private byte[] generate() {
    type.visit(Opcodes.V17, Opcodes.ACC_PUBLIC, name, null, OBJECT, new String[] {
        Type.getInternalName(UnaryOperator.class), Type.getInternalName(Consumer.class),
        Type.getInternalName(BooleanSupplier.class)});
    type.visitField(Opcodes.ACC_PRIVATE, "object", owner.getDescriptor(), null, null);
    type.visitField(Opcodes.ACC_PRIVATE, "complete", "Z", null, null);
    fields.forEach((index, field) ->
        type.visitField(Opcodes.ACC_PRIVATE, "value" + index, copyType(field), null, null));
    method("<init>", "()V", code -> {
      code.visitVarInsn(Opcodes.ALOAD, 0);
      code.visitMethodInsn(Opcodes.INVOKESPECIAL, OBJECT, "<init>", "()V", false);
      code.visitInsn(Opcodes.RETURN);
    });
    method("apply", "(Ljava/lang/Object;)Ljava/lang/Object;", this::create);
    method("accept", "(Ljava/lang/Object;)V", this::copy);
    method("getAsBoolean", "()Z", this::compare);
    return type.toByteArray();
  }

  private void method(String method, String descriptor, Consumer<MethodVisitor> body) {
    MethodVisitor code = type.visitMethod(Opcodes.ACC_PUBLIC, method, descriptor, null, null);
    body.accept(code);
    code.visitMaxs(0, 0);
  }

  /** Emits the creation of a test whose {@code object} is the argument. */
  private void create(MethodVisitor code) {
    code.visitTypeInsn(Opcodes.NEW, name);
    code.visitInsn(Opcodes.DUP);
    code.visitMethodInsn(Opcodes.INVOKESPECIAL, name, "<init>", "()V", false);
    code.visitInsn(Opcodes.DUP);
    code.visitVarInsn(Opcodes.ALOAD, 1);
    code.visitTypeInsn(Opcodes.CHECKCAST, owner.getInternalName());
    code.visitFieldInsn(Opcodes.PUTFIELD, name, "object", owner.getDescriptor());
    code.visitInsn(Opcodes.ARETURN);
  }

  /** Emits {@code valueN = values[N]} for each field. The copy stays incomplete if a value cannot be unboxed. */
  private void copy(MethodVisitor code) {
    var end = new Label();
    setComplete(code, Opcodes.ICONST_0);
    code.visitVarInsn(Opcodes.ALOAD, 1);
    code.visitJumpInsn(Opcodes.IFNULL, end);
    fields.forEach((index, field) -> {
      String box = Type.getInternalName(ClassUtils.resolvePrimitiveIfNecessary(field.getType()));
      boolean primitive = field.getType().isPrimitive();
      if (primitive) {
        loadValue(code, index);
        code.visitTypeInsn(Opcodes.INSTANCEOF, box);
        code.visitJumpInsn(Opcodes.IFEQ, end);
      }
      code.visitVarInsn(Opcodes.ALOAD, 0);
      loadValue(code, index);
      if (primitive) {
        code.visitTypeInsn(Opcodes.CHECKCAST, box);
        code.visitMethodInsn(
            Opcodes.INVOKEVIRTUAL, box, field.getType().getName() + "Value", "()" + copyType(field), false);
      }
      code.visitFieldInsn(Opcodes.PUTFIELD, name, "value" + index, copyType(field));
    });
    setComplete(code, Opcodes.ICONST_1);
    code.visitLabel(end);
    code.visitInsn(Opcodes.RETURN);
  }

  /** Emits {@code valueN == object.field && ... && complete}. */
  private void compare(MethodVisitor code) {
    var differs = new Label();
    fields.forEach((index, field) -> {
      loadOwn(code, "value" + index, copyType(field));
      loadOwn(code, "object", owner.getDescriptor());
      code.visitFieldInsn(
          Opcodes.GETFIELD, owner.getInternalName(), field.getName(), Type.getDescriptor(field.getType()));
      if (field.getType().isPrimitive()) {
        String box = Type.getInternalName(ClassUtils.resolvePrimitiveIfNecessary(field.getType()));
        code.visitMethodInsn(Opcodes.INVOKESTATIC, box, "compare", "(" + copyType(field).repeat(2) + ")I", false);
        code.visitJumpInsn(Opcodes.IFNE, differs);
      } else {
        code.visitJumpInsn(Opcodes.IF_ACMPNE, differs);
      }
    });
    loadOwn(code, "complete", "Z");
    code.visitInsn(Opcodes.IRETURN);
    code.visitLabel(differs);
    code.visitInsn(Opcodes.ICONST_0);
    code.visitInsn(Opcodes.IRETURN);
  }

  private void setComplete(MethodVisitor code, int constant) {
    code.visitVarInsn(Opcodes.ALOAD, 0);
    code.visitInsn(constant);
    code.visitFieldInsn(Opcodes.PUTFIELD, name, "complete", "Z");
  }

  private void loadOwn(MethodVisitor code, String field, String descriptor) {
    code.visitVarInsn(Opcodes.ALOAD, 0);
    code.visitFieldInsn(Opcodes.GETFIELD, name, field, descriptor);
  }

  private static void loadValue(MethodVisitor code, int index) {
    code.visitVarInsn(Opcodes.ALOAD, 1);
    code.visitTypeInsn(Opcodes.CHECKCAST, Type.getInternalName(Object[].class));
    code.visitLdcInsn(index);
    code.visitInsn(Opcodes.AALOAD);
  }

  private static String copyType(Field field) {
    return Type.getDescriptor(field.getType().isPrimitive() ? field.getType() : Object.class);
  }
}
