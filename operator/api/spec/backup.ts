import { z } from 'zod';
import { objectName, passThrough, seconds } from '../schema.ts';
import { resources } from './pods.ts';

/** `spec.backup`. */
export const backup = z
  .object({
    schedule: z.string().min(1).max(128).describe('When to take a backup, as in a CronJob: `0 3 * * *`.'),
    timeZone: z.string().min(1).max(64).default('Etc/UTC').describe('IANA time zone of the schedule.'),
    claimName: objectName(
      'An existing PersistentVolumeClaim for the backups. The operator never changes or deletes it.',
    ),
    folder: objectName('Folder on that volume. Default: the name of the cluster.').optional(),
    keep: z
      .int()
      .min(1)
      .max(10_000)
      .default(7)
      .describe('Number of backups to keep. Older ones are deleted after a successful backup.'),
    suspend: z.boolean().default(false).describe('Stops the schedule. A running backup continues.'),
    deadlineSeconds: seconds(60, 604_800, 21_600, 'Time after which an unfinished backup fails.'),
    clientCertificate: objectName(
      'Secret with the keys tls.crt and tls.key, signed by `tls.clientCa`. Needed if brokers require client certificates.',
    ).optional(),
    resources: resources(
      { requests: { cpu: '100m', memory: '256Mi' }, limits: { memory: '512Mi' } },
      'Requests and limits of the container that takes or restores a backup.',
    ),
    podTemplate: passThrough(
      'Merged into the pods that take or restore a backup, by the rules of `spec.podTemplate`. Their container is named `backup`.',
    ).optional(),
  })
  .optional()
  .describe('Scheduled backups to a volume.');

/** The settings of backups. */
export type BackupSpec = Readonly<NonNullable<z.output<typeof backup>>>;
