/** Human-readable formats. JSON output has the raw values. */

import { shortDuration } from '../../std/duration.ts';

const SIZES = ['B', 'KiB', 'MiB', 'GiB', 'TiB'];

/** `17 B`, `3.4 MiB`. */
export function bytes(value: number): string {
  let unit = 0;
  let rest = value;
  while (rest >= 1000 && unit < SIZES.length - 1) {
    rest /= 1024;
    unit++;
  }
  return `${rounded(rest, unit === 0 ? 0 : 1)} ${SIZES[unit]!}`;
}

/** `1,234,567`. */
export function count(value: number): string {
  return Math.round(value).toLocaleString('en-US');
}

/** Milliseconds with about three significant digits: `0.18`, `4.20`, `1,250`. */
export function milliseconds(ms: number): string {
  return ms >= 100 ? count(ms) : ms.toFixed(ms >= 10 ? 1 : 2);
}

/** Three significant digits, with separators for thousands: `248,000`, `3.14`. */
export function significant(value: number): string {
  if (!Number.isFinite(value)) return '–';
  return new Intl.NumberFormat('en', { maximumSignificantDigits: 3 }).format(value);
}

/** A rate per second. */
export function rate(perSecond: number): string {
  return perSecond >= 100 ? count(perSecond) : rounded(perSecond, 1);
}

/** `42 %`. */
export function percent(share: number): string {
  return `${Math.round(share * 100)} %`;
}

/** Unix milliseconds as ISO 8601. */
export function time(ms: number): string {
  return new Date(ms).toISOString();
}

/** `2026-12-24T06:00:00.000Z (5m ago)`. */
export function pastTime(ms: number, now: number): string {
  return `${time(ms)} (${shortDuration(now - ms)} ago)`;
}

/** The start of a text, with an ellipsis if there is more. */
export function clipped(text: string, maxChars: number): string {
  return text.length > maxChars ? `${text.slice(0, maxChars)}…` : text;
}

function rounded(value: number, digits: number): string {
  return value >= 100 ? String(Math.round(value)) : value.toFixed(digits).replace(/\.0$/, '');
}
