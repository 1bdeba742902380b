import { expect, test } from '@jest/globals';
import { hostNames, origins } from '../../../src/config/origins.ts';

test('origins are normalized to what browsers send', () => {
  expect(origins.parse('https://App.example.org:443/, http://localhost:5173, tauri://localhost')).toEqual([
    'https://app.example.org',
    'http://localhost:5173',
    'tauri://localhost',
  ]);
});

test.each([
  '*',
  'null',
  'https://*.example.org',
  'example.org',
  'localhost:5173',
  'https://a.org/app',
  'https://u@a.org',
])('%s is not an origin', (text) => {
  expect(origins.parse(`https://good.org,${text}`)).toBeUndefined();
});

test('host names are lower case, and have no port, scheme or wildcard', () => {
  expect(hostNames.parse(['Hub.Example.org'])).toEqual(['hub.example.org']);
  expect(['a.org:80', 'http://a.org', '*.a.org'].map(hostNames.parse)).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});
