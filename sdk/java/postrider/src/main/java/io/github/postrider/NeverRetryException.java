package io.github.postrider;

import org.jspecify.annotations.Nullable;

/** A handler throws this for an event that can never be applied. The sender gives it up at once. */
public final class NeverRetryException extends PostriderException {
  private static final long serialVersionUID = 1;

  public NeverRetryException(String message) {
    super(message);
  }

  public NeverRetryException(String message, @Nullable Throwable cause) {
    super(message, cause);
  }
}
