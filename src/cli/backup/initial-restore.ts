import type { InitialRestore } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import type { Caller } from '../caller.ts';
import type { Retries } from './retries.ts';

/** Records the progress of `agenthub restore --once` in the cluster, and returns the recorded state. `{}` only reads it. */
export async function recordInitialRestore(
  target: Caller,
  retries: Retries,
  state: { readonly source?: string; readonly complete?: boolean },
): Promise<InitialRestore> {
  const { initial } = await retries.call(() => target.call(Admin.method.restoreBackup, { initial: state }));
  return initial!;
}
