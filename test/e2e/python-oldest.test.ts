// All tests of the Python SDK, with the oldest protobuf and gRPC that it allows.
process.env['TEST_PYTHON_VERSIONS'] = 'oldest';
await import('../integration/sdks/python.test.ts');
await import('../integration/sdks/python-sdk.test.ts');
await import('../release/python-sdk.test.ts');

export {};
