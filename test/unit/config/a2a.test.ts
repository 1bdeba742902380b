import { expect, test } from '@jest/globals';
import { a2aSection } from '../../../src/config/sections/a2a.ts';

test('the public URL loses its final slash, and the gRPC address stays as it is', () => {
  const parsed = a2aSection().parse({ publicUrl: 'https://Hub.example.org:443/x/', grpcAddress: '[::1]:80' });
  expect(parsed).toMatchObject({ publicUrl: 'https://hub.example.org/x', grpcAddress: '[::1]:80' });
});

test.each([
  { publicUrl: 'hub.example.org:8080' },
  { publicUrl: 'https://user:secret@hub.example.org' },
  { publicUrl: 'https://hub.example.org/?a' },
  { grpcAddress: 'hub.example.org' },
  { grpcAddress: 'hub.example.org:70000' },
  { grpcAddress: 'https://hub.example.org:443' },
])('the setting %j is refused', (settings) => {
  expect(a2aSection().safeParse(settings).success).toBe(false);
});
