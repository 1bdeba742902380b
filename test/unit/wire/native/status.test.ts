import { describe, expect, test } from '@jest/globals';
import { Metadata } from '@grpc/grpc-js';
import { ERRORS, HubError } from '../../../../src/std/errors.ts';
import type { ErrorCode } from '../../../../src/std/errors.ts';
import { codeOf, errorOf, errorOfRefusal, refusalOf, statusOf } from '../../../../src/wire/native/status.ts';
import fc from '../../../support/fast-check.ts';

const codes = Object.keys(ERRORS) as ErrorCode[];
const details = fc.record(
  {
    field: fc.string({ unit: 'binary', minLength: 1 }),
    limit: fc.string({ minLength: 1 }),
    retryAfterMs: fc.integer({ min: 1, max: 1e9 }),
  },
  { requiredKeys: [] },
);

function fieldsOf({ code, message, field, limit, retryAfterMs }: HubError): object {
  return { code, message, field, limit, retryAfterMs };
}

describe('errors over gRPC', () => {
  test.each(codes)('the code %s survives the round trip', (code) => {
    expect(errorOf(statusOf(new HubError(code, 'why'))).code).toBe(code);
  });

  test('the message, field, limit and retry delay survive the round trip', () => {
    fc.assert(
      fc.property(
        fc.constantFrom(...codes),
        fc.string({ maxLength: 300 }),
        details,
        (code, message, errorDetails) => {
          const error = new HubError(code, message, errorDetails);
          expect(fieldsOf(errorOf(statusOf(error)))).toEqual(fieldsOf(error));
        },
      ),
    );
  });

  test('the refusal of a batch item survives the round trip', () => {
    fc.assert(
      fc.property(fc.constantFrom(...codes), fc.string(), details, (code, message, errorDetails) => {
        const error = new HubError(code, message, errorDetails);
        const refusal = refusalOf(7, error);
        expect(refusal.index).toBe(7);
        expect(fieldsOf(errorOfRefusal(refusal))).toEqual(fieldsOf(error));
      }),
    );
  });

  test('a retry delay is also sent as gRPC retry pushback', () => {
    const { metadata } = statusOf(new HubError('exhausted', 'full', { retryAfterMs: 12.2 }));
    expect(metadata.get('grpc-retry-pushback-ms')).toEqual(['13']);
  });

  test('an HTTP error from a proxy is reported as unavailable, not as a permanent error', () => {
    expect(errorOf({ code: 12, details: 'Received HTTP status code 404' })).toMatchObject({
      code: 'unavailable',
      message: 'a proxy has answered, not a broker (HTTP 404)',
    });
  });

  test('other errors become INTERNAL, and long or ill-formed messages are made safe for a trailer', () => {
    expect(statusOf(new Error('boom'))).toMatchObject({ code: 13, details: 'boom' });
    const { details: long } = statusOf(new HubError('invalid', `\ud800${'ü'.repeat(5000)}`));
    expect(long.length).toBeLessThanOrEqual(1024);
    expect(() => encodeURI(long)).not.toThrow();
  });

  test('statuses that only proxies and gRPC send are mapped to error codes', () => {
    expect(codeOf(11)).toBe('invalid');
    expect(codeOf(2)).toBe('internal');
    expect(codeOf(99)).toBe('internal');
    expect(errorOf({ code: 14, details: 'No connection established' }).code).toBe('unavailable');
    const metadata = new Metadata();
    metadata.set('agenthub-field', '%zz');
    expect(errorOf({ code: 3, details: '', metadata }).field).toBe('%zz');
  });
});
