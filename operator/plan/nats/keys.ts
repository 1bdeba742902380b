/** Public keys of the users of managed NATS, which also show the progress of a rotation. */
export interface NatsKeys {
  /** The key with which brokers must authenticate. */
  readonly current: string;
  /** The next key, which is being rolled out to the servers. */
  readonly next?: string | undefined;
  /** The previous key, which the servers still accept. */
  readonly former?: string | undefined;
  /** The annotation value that triggered the last rotation. */
  readonly rotation: string;
  /** The key of administrators, in the system account. */
  readonly system: string;
}

/**
 * A step in the rotation of the brokers' credential.
 * - `begin`: generate a new credential and add it to the servers.
 * - `promote`: give it to the brokers, which reload it without a restart.
 * - `finish`: remove the old credential from the servers.
 */
export type RotationStep = 'begin' | 'promote' | 'finish';

/** The content of the Secret with the credential, as text. */
export type NatsSecretData = Readonly<Record<string, string>>;

/** The keys of that Secret. */
export const NATS_KEYS = { seed: 'seed', next: 'next', former: 'former', rotation: 'rotation' } as const;

/** The content of the Secret after a step; `undefined` if the step does not apply to the current content. */
export function rotated(
  data: NatsSecretData,
  step: RotationStep,
  requested: string,
  newSeed: () => string,
): NatsSecretData | undefined {
  const { seed, next, former, rotation = '' } = data;
  if (seed === undefined) return undefined;
  switch (step) {
    case 'begin':
      return next === undefined && former === undefined
        ? { seed, next: newSeed(), rotation: requested }
        : undefined;
    case 'promote':
      return next === undefined || former !== undefined ? undefined : { seed: next, former: seed, rotation };
    case 'finish':
      return next !== undefined || former === undefined ? undefined : { seed, rotation };
  }
}
