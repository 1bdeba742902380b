import type { Context } from 'node:vm';
import { createContext, Script } from 'node:vm';

const CALL = new Script('work()');
let context: Context | undefined;

/**
 * Runs a pure function, and returns `undefined` if the function exceeds the stack, or twice exceeds about this much CPU
 * time: one try may pay for a garbage collection or a compilation. Only the timeout of a script can interrupt a regular expression.
 */
export function withinCpuLimit<T>(limitMs: number, work: () => T): T | undefined {
  context ??= createContext();
  let overruns = 0;
  // The timeout also counts the time in which a busy machine does not run this thread.
  for (let timeout = Math.ceil(limitMs); ; timeout *= 2) {
    const before = process.threadCpuUsage();
    try {
      context['work'] = work;
      return CALL.runInContext(context, { timeout }) as T;
    } catch (error) {
      const { name, code } = error as NodeJS.ErrnoException;
      // A pattern that is too large throws a SyntaxError at its first use.
      if (name === 'RangeError' || name === 'SyntaxError') return undefined;
      if (code !== 'ERR_SCRIPT_EXECUTION_TIMEOUT') throw error;
      const { user, system } = process.threadCpuUsage(before);
      if ((user + system) / 1000 >= 0.75 * limitMs && ++overruns === 2) return undefined;
    } finally {
      context['work'] = undefined;
    }
  }
}
