import { VersionNotSupportedError } from '@a2a-js/sdk/errors';

/**
 * The version that a call asks for with `A2A-Version`. An absent value means 0.3, and a patch number is ignored.
 *
 * @throws VersionNotSupportedError unless the version is one of `supported`.
 */
export function versionOf(requested: string | undefined, supported: readonly Version[]): Version {
  const name = requested ? /^(\d+\.\d+)(\.\d+)?$/.exec(requested)?.[1] : '0.3';
  const version = supported.find((each) => each === name);
  if (version !== undefined) return version;
  const subject = requested ? `A2A version "${requested}" is` : 'no A2A-Version means 0.3, which is';
  throw new VersionNotSupportedError(
    `${subject} not supported by this binding; send A2A-Version: ${supported.join(' or ')}`,
  );
}

/** A version of the A2A protocol. */
export type Version = '1.0' | '0.3';
