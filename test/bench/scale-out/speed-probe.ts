import { promptOf } from '../round-trips/templates.ts';

const PROMPT = promptOf(8);
const PARSES_PER_LOOP = 20;
const INTERVAL_MS = 50;

/**
 * Repeats a small, fixed loop, and counts its CPU time. On a virtual machine, the work that fits into a second of CPU
 * time changes with the load of the host and of the other cores.
 */
export class SpeedProbe implements Disposable {
  private loops = 0;
  private cpuUs = 0;
  private readonly timer = setInterval(() => this.loop(), INTERVAL_MS);

  /** The number of loops so far, and their CPU time. */
  read(): { readonly loops: number; readonly cpuUs: number } {
    return { loops: this.loops, cpuUs: this.cpuUs };
  }

  [Symbol.dispose](): void {
    clearInterval(this.timer);
  }

  private loop(): void {
    const before = process.cpuUsage();
    for (let count = 0; count < PARSES_PER_LOOP; count++) JSON.stringify(JSON.parse(PROMPT));
    const { user, system } = process.cpuUsage(before);
    this.loops++;
    this.cpuUs += user + system;
  }
}
