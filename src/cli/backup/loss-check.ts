import { HubError } from '../../std/errors.ts';
import { ACCEPTED_UNTIL_ENV, UNACCEPTED_LOSS_ENV } from '../../wire/documents/store-record.ts';
import type { ExportBackupResponse } from '../../wire/gen/agenthub/v1/admin_pb.ts';
import { warn } from '../output/output.ts';
import type { Terminal } from '../terminal.ts';

/** Checks a page of a backup. Brokers may notice a loss at any page. */
export type LossCheck = (page: ExportBackupResponse) => void;

/** After an unaccepted loss of data, refuses a backup into a folder, and warns once about any other backup. */
export function lossCheck({ env, stderr }: Terminal, isFolder: boolean): LossCheck {
  const acceptedUntil = Date.parse(env[ACCEPTED_UNTIL_ENV] ?? '');
  const operatorLoss = env[UNACCEPTED_LOSS_ENV];
  let warnedId: string | undefined;
  return ({ loss }) => {
    if (isFolder && operatorLoss)
      throw new HubError(
        'precondition',
        `the cluster has lost data (see its condition DataLost), and a new backup in --dir would displace those that have the data. Restore one of them, accept the loss with the annotation agenthub.io/accept-loss=${operatorLoss}, and create a new Job`,
      );
    if (!loss || loss.id === warnedId || Number(loss.noticedAtMs) <= acceptedUntil) return;
    const report = `the cluster has lost data (${loss.kind}: ${loss.message})`;
    if (isFolder)
      throw new HubError(
        'precondition',
        `${report}, and a new backup in --dir would displace those that have the data. Restore one of them, and accept the loss by starting a broker with nats.acceptLoss: ${loss.id}. A backup to a named file still works`,
      );
    warnedId = loss.id;
    warn(stderr, `${report}; this backup may lack that data, so keep the earlier ones`);
  };
}
