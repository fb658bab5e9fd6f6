let milliseconds = -1;
let sequence = 0;

// The id is put together in place. A string that is joined from parts must be copied before a driver can read it.
const text = Buffer.from("00000000-0000-7000-8000-000000000000");
const digits = Buffer.from("0123456789abcdef");
const random = new Uint32Array(512);
let used = random.length;

/** Writes the low bits of `n` in hex, from `start` up to `end`. */
function put(n: number, start: number, end: number): void {
  for (let i = end - 1; i >= start; i--, n >>>= 4) text[i] = digits[n & 15] as number;
}

/**
 * Returns a UUID of version 7: 48 bits of milliseconds, a counter of 12 bits and 62 random
 * bits. Each id is greater than the earlier ones of this thread, even if the clock goes back.
 */
export function newId(): string {
  const now = Date.now();
  if (now > milliseconds || ++sequence > 0xfff) {
    milliseconds = Math.max(now, milliseconds + 1);
    sequence = 0;
    put(milliseconds / 2 ** 16, 0, 8);
    put(milliseconds, 9, 13);
  }
  if (used === random.length) {
    crypto.getRandomValues(random);
    used = 0;
  }
  const high = random[used++] as number;
  put(sequence, 15, 18);
  put(0x8000 | (high >>> 18), 19, 23);
  put(high, 24, 28);
  put(random[used++] as number, 28, 36);
  return text.toString("latin1");
}
