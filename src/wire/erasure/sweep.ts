import { z } from 'zod';
import type { ScrubStatus } from '../../core/erasure/scrub.ts';
import { SELECTOR_KINDS } from '../../core/erasure/selector.ts';
import type { Findings, Sweep, SweepPage } from '../../core/erasure/sweep.ts';

/** A selector in JSON. */
export const HASHED_SELECTOR = z.object({
  kind: z.enum(SELECTOR_KINDS),
  salt: z.string(),
  digest: z.string(),
  ancestor: z.string().optional(),
  selectsChats: z.boolean().optional(),
});

/** The {@link Sweep}s of one scan in JSON. */
export const SWEEPS: z.ZodType<readonly Sweep[]> = z.array(
  z.object({
    namespace: z.string(),
    selector: HASHED_SELECTOR,
    untilMs: z.number(),
    deletedAtMs: z.number().optional(),
    recorded: z.string(),
    deletes: z.boolean(),
    listsBlobs: z.boolean().optional(),
    listsStored: z.boolean().optional(),
    idKey: z.object({ low: z.number(), high: z.number() }).optional(),
  }),
);

/** {@link Findings} in JSON. */
export const FINDINGS: z.ZodType<Findings> = z.object({
  tasks: z.array(
    z.object({ digest: z.string(), parent: z.string().optional(), isUnfinished: z.boolean().optional() }),
  ),
  items: z.array(z.string()),
  blobs: z.array(z.string()),
  erased: z.number(),
  erasedNames: z.array(z.string()).optional(),
  blocked: z.string().optional(),
  neededParents: z.array(z.string()).optional(),
  hasAnonymousTurns: z.boolean().optional(),
});

/** A `Swept` in JSON. */
export const SWEPT = z.object({ findings: z.array(FINDINGS).readonly(), visited: z.number() });

/** A {@link SweepPage} in JSON. */
export const SWEEP_PAGE: z.ZodType<SweepPage> = SWEPT.extend({ next: z.string().optional() });

/** A {@link ScrubStatus} in JSON. */
export const SCRUB_STATUS: z.ZodType<ScrubStatus> = z.object({
  waitingFor: z.string().optional(),
  warnings: z.array(z.string()).optional(),
});
