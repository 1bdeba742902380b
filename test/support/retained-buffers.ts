import { NodeProcess } from '../../src/obs/process.ts';
import { VirtualClock } from './clock.ts';

/** The bytes of buffers that `act` leaves allocated. */
export function retainedBufferBytes(act: () => void): number {
  const probe = new NodeProcess(new VirtualClock());
  const used = (): number => {
    // The first collection frees buffers in the background, and the second one waits for that.
    probe.collectGarbage();
    probe.collectGarbage();
    return process.memoryUsage().arrayBuffers;
  };
  const before = used();
  act();
  const kept = used() - before;
  probe.close();
  return kept;
}
