let milliseconds = -1;
let sequence = 0;
let head = "";

const digits = Array.from({ length: 256 }, (_, byte) => byte.toString(16).padStart(2, "0"));

/** Returns the low 16 bits in hex. A table is several times faster than toString(16). */
const hex = (n: number) => `${digits[(n >>> 8) & 0xff]}${digits[n & 0xff]}`;

/**
 * Returns a UUID of version 7: 48 bits of milliseconds, a counter of 12 bits and 62 random
 * bits. Each id is greater than the earlier ones of this thread, even if the clock goes back.
 */
export function newId(): string {
  const now = Date.now();
  if (now > milliseconds || ++sequence > 0xfff) {
    milliseconds = Math.max(now, milliseconds + 1);
    sequence = 0;
    head = `${hex(milliseconds / 2 ** 32)}${hex(milliseconds / 2 ** 16)}-${hex(milliseconds)}-`;
  }
  // The last two groups of a version 4 UUID are the variant and 62 random bits.
  return head + hex(0x7000 | sequence) + crypto.randomUUID().slice(18);
}
