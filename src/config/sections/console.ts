import type { Kind } from '../kinds.ts';
import { scalarText } from '../kinds.ts';
import { optional, section } from './builders.ts';

/** The configuration keys `console.*`. */
export function consoleSection() {
  return section(
    "Links from a task's page to other tools. Every caller can read them, so include no secret.",
    {
      traceUrl: optional(
        urlTemplate,
        "URL of a task's trace, such as `http://localhost:6006/redirects/traces/{traceId}`. With it, the broker begins a trace for each new task that has none, even without `tracing.endpoint`.",
      ),
      logsUrl: optional(urlTemplate, "URL of a task's logs, such as `https://logs.example.com/?q={taskId}`."),
    },
  );
}

/** What the console replaces in a URL template. */
export const PLACEHOLDERS = ['traceId', 'taskId', 'mailbox', 'namespace', 'from', 'to', 'fromMs', 'toMs'];

/** A placeholder in the host would let a task's publisher choose the site. */
const FIXED_ORIGIN = /^https?:\/\/[^\s/\\?#{}@]+[/?#]/i;

const urlTemplate: Kind<string> = {
  accepts: 'an HTTP URL without credentials, with placeholders after the host',
  hint: `one or more of ${PLACEHOLDERS.map((name) => `{${name}}`).join(', ')}`,
  secret: false,
  format: String,
  parse: (input) => {
    const template = scalarText(input);
    // Other braces are literal, because some tools have JSON in their URLs.
    const names = [...template.matchAll(/\{([\w.-]+)\}/g)].map(([, name]) => name!);
    const hasKnownNames = names.length > 0 && names.every((name) => PLACEHOLDERS.includes(name));
    return hasKnownNames && FIXED_ORIGIN.test(template) && URL.canParse(template) ? template : undefined;
  },
};
