import { exportPayload } from '../../api/backup/payload-copier.ts';
import { referencesOfTask } from '../../api/backup/references.ts';
import { UploadStore } from '../../broker/payloads/upload-store.ts';
import { damaged } from '../../broker/queries/backup/task-export.ts';
import type { Log } from '../../log/log.ts';
import type { HubError } from '../../std/errors.ts';
import { toHubError } from '../../std/errors.ts';
import type { ImportedTask } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { Admin } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { readTaskFields } from '../../wire/native/tasks/task-scan.ts';
import { exportParts, importParts } from '../backup/payloads.ts';
import type { Retries } from '../backup/retries.ts';
import type { Caller } from '../caller.ts';
import type { SendBatch } from './transfer.ts';

/** Sends tasks to the target broker, after their blobs. Waits while that broker is full or briefly unreachable. */
export function batchSender(source: Log, target: Caller, retries: Retries): SendBatch {
  const uploads = new UploadStore(source);
  /** Resolves with the error if a blob is damaged. */
  const sendBlobs = async (task: ImportedTask): Promise<HubError | undefined> => {
    for (const { ref, what, message } of referencesOfTask(task)) {
      try {
        await importParts(
          target,
          exportParts(ref, (request) => exportPayload(uploads, request)),
        );
      } catch (cause) {
        const error = toHubError(cause);
        if (error.code !== 'not_found' && error.code !== 'corrupt') throw error;
        return damaged(`${what} of`, readTaskFields(message).id, task.mailbox, error);
      }
    }
    return undefined;
  };
  return async (tasks) => {
    const damage = new Map<number, HubError>();
    const refused = await retries.send([...tasks.entries()], async (batch) => {
      const sent: number[] = [];
      // In every attempt, because the target deletes a payload whose task has waited for too long.
      for (const [at, [index, task]] of batch.entries()) {
        const error = await sendBlobs(task);
        if (error) damage.set(index, error);
        else sent.push(at);
      }
      const response = await target.call(Admin.method.importTasks, {
        tasks: sent.map((at) => batch[at]![1]),
      });
      return { refused: response.refused.map((refusal) => ({ ...refusal, index: sent[refusal.index]! })) };
    });
    return new Map([...damage, ...refused]);
  };
}
