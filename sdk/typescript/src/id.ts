let milliseconds = 0;
let sequence = 0;
let head = "";

/**
 * Returns a UUID of version 7: 48 bits of milliseconds, a counter of 12 bits and 62 random
 * bits. Each id is greater than the earlier ones of this thread, even if the clock goes back.
 */
export function newId(): string {
  const now = Date.now();
  if (now > milliseconds || head === "" || ++sequence > 0xfff) {
    milliseconds = Math.max(now, milliseconds + 1);
    sequence = 0;
    const hex = milliseconds.toString(16).padStart(12, "0");
    head = `${hex.slice(0, 8)}-${hex.slice(8)}-`;
  }
  // The last two groups of a version 4 UUID are the variant and 62 random bits.
  return head + (0x7000 | sequence).toString(16) + crypto.randomUUID().slice(18);
}
