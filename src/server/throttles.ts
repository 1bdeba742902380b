import type { ControlStore } from '../api/controls/control-store.ts';
import type { ThrottleSetting } from '../config/throttle.ts';
import { parseLimit, parseThrottle, throttleMistake, throttles } from '../config/throttle.ts';
import { advice } from '../config/kinds.ts';
import { contentLines } from '../config/lines.ts';
import type { NamespaceThrottles } from '../core/throttles.ts';
import { Throttles } from '../core/throttles.ts';
import { HubError } from '../std/errors.ts';
import type { NamespaceControls } from '../wire/documents/controls-document.ts';
import { WatchedFile } from '../config/watched-file.ts';
import type { ReloadParts } from './file-reloads.ts';
import { countingReloads } from './file-reloads.ts';

/** The sources of throttles. */
export interface ThrottleSources {
  readonly throttles: readonly ThrottleSetting[];
  readonly throttlesFile?: string | undefined;
}

/** The throttles that are in force. */
export interface WatchedThrottles {
  /** Returns a new object after each change. */
  readonly current: () => Throttles;
  /** Calls `changed` after each change. */
  watch(changed: () => void): void;
  /** Stops checking the file. */
  close(): void;
}

/**
 * Opens the throttles from the configuration and from its throttles file, which is read again when it changes.
 *
 * @throws HubError `invalid` if the file can't be read or is not accepted.
 */
export function openThrottles(
  { throttles, throttlesFile: path }: ThrottleSources,
  parts: ReloadParts,
): WatchedThrottles {
  if (path === undefined) {
    const all = new Throttles(throttles);
    return { current: () => all, watch: () => {}, close: () => {} };
  }
  let changed = (): void => {};
  const what = `delivery.throttlesFile: the file ${path}`;
  const file = new WatchedFile({
    path,
    what,
    read: (text) => new Throttles([...throttles, ...readThrottles(text, what)]),
    ...countingReloads(parts, (error) => {
      if (!error) changed();
    }),
  });
  return {
    current: () => file.value,
    watch: (listener) => {
      changed = listener;
    },
    close: () => file.close(),
  };
}

/** Adds the pauses and throttles that are set at run time to the configured throttles. */
export function withControls(
  configured: WatchedThrottles,
  controls: ControlStore,
): Omit<WatchedThrottles, 'close'> {
  const combine = (): Throttles =>
    new Throttles(
      configured.current().configured,
      new Map([...controls.current].map(([namespace, own]) => [namespace, parseControls(own)])),
    );
  let current = combine();
  let changed = (): void => {};
  for (const source of [configured, controls]) {
    source.watch(() => {
      current = combine();
      changed();
    });
  }
  return {
    current: () => current,
    watch: (listener) => {
      changed = listener;
    },
  };
}

/** Skips limits in the syntax of a later release. */
function parseControls({ paused, throttles: stored }: NamespaceControls): NamespaceThrottles {
  const parsed = stored.flatMap(({ mailboxes, limits }) =>
    limits.flatMap((text) => parseLimit(text) ?? []).map((limit) => ({ mailboxes, ...limit })),
  );
  return { paused, throttles: parsed };
}

/** Reads the throttles from the text of a file, one per line. `#` begins a comment. */
function readThrottles(text: string, what: string): ThrottleSetting[] {
  return contentLines(text).map(({ number, content }) => {
    const throttle = parseThrottle(content);
    if (throttle) return throttle;
    throw new HubError(
      'invalid',
      `${what}, line ${number}: ${content} is not accepted; ${throttleMistake(content) ?? advice(throttles)}`,
    );
  });
}
