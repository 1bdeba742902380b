const TIME = /\d{4}-\d\d-\d\d|\d?\d:\d\d(?::\d\d(?:\.\d+)?)?|\b1\d{9}(?:\d{3})?\b/g;
/** A date has no time zone. */
const MARGIN_MS = 36 * 3_600_000;

/** Removes what a clock may have shown between the two Unix milliseconds. Other dates and numbers are data. */
export function withoutTimes(text: string, fromMs: number, toMs: number): string {
  return text.replace(TIME, (time) => {
    const ms = time.includes('-') ? Date.parse(time) : Number(time.padEnd(13, '0'));
    return time.includes(':') || (ms > fromMs - MARGIN_MS && ms < toMs + MARGIN_MS) ? '' : time;
  });
}
