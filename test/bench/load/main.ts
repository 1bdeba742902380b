import { serveCalls } from '../child.ts';
import { nativeLoad } from './batches.ts';
import type { Recipients } from './broadcast.ts';
import { Broadcaster } from './broadcast.ts';
import { attachLoad, fillLoad } from './crowd.ts';
import { httpLoad } from './http.ts';
import { Probe } from './probe.ts';

const broadcaster = new Broadcaster();
const probe = new Probe();

/** The load generator process. */
const calls = {
  nativeLoad,
  httpLoad,
  fillLoad,
  attachLoad,
  attachRecipients: (recipients: Recipients) => broadcaster.attach(recipients),
  startBroadcasts: () => broadcaster.run(),
  stopBroadcasts: () => broadcaster.stop(),
  openProbe: (options: Parameters<Probe['open']>[0]) => probe.open(options),
  probeOneAtATime: (ms: number) => probe.oneAtATime(ms),
  startProbe: () => probe.start(),
  stopProbe: (lastMs: number) => probe.stop(lastMs),
};

/** The functions that this process offers. */
export type LoadCalls = typeof calls;

serveCalls(calls);
