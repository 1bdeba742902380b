// The long form of test/unit/log/file/crash.test.ts.
process.env['SEEDS'] ??= '600';
await import('../unit/log/file/crash.test.ts');

export {};
