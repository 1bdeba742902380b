import { expect, test } from '@jest/globals';
import { cardUrlOf, endpointOf } from '../../../src/sidecar/urls.ts';

test.each([
  ['http://a:1', 'http://a:1/.well-known/agent-card.json'],
  ['http://a:1/agents/x', 'http://a:1/agents/x/.well-known/agent-card.json'],
  ['http://a:1/agents/x/?id=7', 'http://a:1/agents/x/.well-known/agent-card.json?id=7'],
  ['http://a:1/cards/x.json', 'http://a:1/cards/x.json'],
])('the card of %s is at %s', (url, expected) => {
  expect(cardUrlOf(new URL(url)).href).toBe(expected);
});

test.each([
  ['http://a:1/x', 'http://a:1/rpc?v=1', 'http://a:1/rpc?v=1'],
  ['http://a:1/x', '/rpc', 'http://a:1/rpc'],
  ['http://a:1', 'http://0.0.0.0:8000/rpc', 'http://a:1/rpc'],
  ['http://a:1', 'localhost:8000/rpc', 'http://a:1/rpc'],
  ['http://a:1', 'https://b//c/rpc', 'http://a:1//c/rpc'],
  ['http://a:1/x/', 'https://public/x/rpc', 'http://a:1/x/rpc'],
  ['https://proxy/x', 'http://inner:8000/xy', 'https://proxy/x/xy'],
  ['https://proxy/x/.well-known/agent-card.json', 'http://inner:8000', 'https://proxy/x/'],
])('with the URL %s, the interface %s is called at %s', (url, declared, expected) => {
  expect(endpointOf(new URL(url), declared)).toBe(expected);
});
