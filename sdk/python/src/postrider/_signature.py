"""Verifies webhook requests, and tells a receiver's mistakes from a wrong signature."""

from typing import Any

from ._errors import SignatureError

RAW_BODY = "(hint: pass the raw bytes of the request, before anything else reads or parses them)"


def verifiers(secret: str | bytes | None, unsigned: bool) -> list[Any]:
    """Return a verifier for each secret, or raise ValueError for settings that cannot work."""
    if not isinstance(secret, str | bytes | None):
        raise ValueError(f'the secret is a {type(secret).__name__} (hint: pass the text "whsec_...")')
    if isinstance(secret, bytes) and secret.lstrip().startswith(b"whsec_"):  # other bytes are the key itself
        secret = secret.decode()
    secrets = (secret or "").split()
    if bool(secrets) == unsigned:
        raise ValueError("pass either a secret that is not empty, or unsigned=True")
    if unsigned:
        return []
    try:
        from standardwebhooks.webhooks import EmptyWebhookSecretError, Webhook
    except ModuleNotFoundError as error:
        raise ModuleNotFoundError(f"{error} (hint: install the package standardwebhooks)") from error
    try:
        return [Webhook(one) for one in secrets]
    except ValueError, EmptyWebhookSecretError:
        raise ValueError('the secret is not "whsec_" and base64 (hint: copy that of the relay)') from None


def verify(headers: dict[str, str], body: bytes, candidates: list[Any]) -> None:
    """Raise SignatureError unless one of the verifiers accepts the request."""
    from standardwebhooks.webhooks import WebhookVerificationError

    for verifier in candidates:
        try:
            verifier.verify(body, headers, json_parse=False)
            return
        except (WebhookVerificationError, UnicodeError) as error:
            reason = str(error)
    raise SignatureError(f"the webhook request is refused: {_explain(reason, headers, body)}")


def length_problem(headers: dict[str, str], body: bytes | str) -> str | None:
    """Say why the body cannot be the one that was sent."""
    sent = str(headers.get("content-length", ""))
    length = len(body.encode(errors="replace") if isinstance(body, str) else body)
    if sent.isdigit() and sent.lstrip("0") != str(length).lstrip("0"):
        return f"the body has {length} bytes, but Content-Length is {sent:.20} {RAW_BODY}"
    return None


def _explain(reason: str, headers: dict[str, str], body: bytes) -> str:
    if "webhook-signature" not in headers:
        return f"{reason} (hint: pass request.headers, and give the relay the secret too)"
    if "timestamp" in reason:
        return f"{reason} (hint: check the clocks of the relay and the receiver)"
    return length_problem(headers, body) or f"{reason} (hint: use the relay's secret, and the raw body)"
