package io.github.postrider;

import org.jspecify.annotations.Nullable;

/**
 * The base of the library's exceptions, which are all unchecked. Failures of the database are
 * {@link java.sql.SQLException}s.
 */
public class PostriderException extends RuntimeException {
  private static final long serialVersionUID = 1;

  public PostriderException(String message) {
    super(message);
  }

  public PostriderException(String message, @Nullable Throwable cause) {
    super(message, cause);
  }
}
