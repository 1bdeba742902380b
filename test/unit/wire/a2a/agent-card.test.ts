import { AgentCard } from '@a2a-js/sdk';
import { create } from '@bufbuild/protobuf';
import { expect, test } from '@jest/globals';
import { agentCardOf } from '../../../../src/wire/a2a/agent-card.ts';
import { CardSchema } from '../../../../src/wire/gen/agenthub/v1/registry_pb.ts';

const urls = [{ url: 'http://hub/a2a/x/', protocolBinding: 'JSONRPC', protocolVersion: '1.0', tenant: '' }];
const cardFor = (card: object, requiresToken = false) =>
  AgentCard.toJSON(agentCardOf('type:add', create(CardSchema, card), { urls, requiresToken }, false));

test.each([{}, { a2aCard: '{}' }, { a2aCard: '{"skills":[null]}' }])(
  'the card %j gets every required field',
  (card) => {
    expect(cardFor(card)).toMatchObject({
      name: 'add',
      description: 'The workers of the mailbox type:add.',
      version: '1.0.0',
      defaultInputModes: ['text/plain', 'application/json'],
      skills: [{ id: 'add', tags: ['add'] }],
    });
  },
);

test('the description, examples and tags of a card make one skill, and a schema asks for JSON', () => {
  const described = { description: 'Adds', examples: ['{"a":1}'], tags: ['math'] };
  const card = cardFor({ ...described, inputSchema: '{}' });
  expect(card).toMatchObject({
    description: 'Adds',
    skills: [described],
    defaultInputModes: ['application/json'],
  });
});

test('a declared card names the skills, but not where or how to call the agent', () => {
  const a2aCard = JSON.stringify({
    name: 'Adder',
    skills: [{ id: 'sum', tags: ['t'] }],
    supportedInterfaces: [{ url: 'http://elsewhere/' }],
    securitySchemes: { elsewhere: { httpAuthSecurityScheme: { scheme: 'Basic' } } },
    signatures: [{ signature: 'elsewhere' }],
    capabilities: { pushNotifications: true },
  });
  const card = cardFor({ a2aCard }, true);
  expect(card).toMatchObject({
    name: 'Adder',
    skills: [{ id: 'sum' }],
    capabilities: { streaming: true, pushNotifications: false },
    securitySchemes: { bearer: { httpAuthSecurityScheme: { scheme: 'Bearer' } } },
  });
  expect(JSON.stringify(card)).not.toContain('elsewhere');
});
