import { globSync } from 'node:fs';
import type { DescService } from '@bufbuild/protobuf';
import { Server } from '@grpc/grpc-js';
import { afterAll, beforeAll, describe, expect, jest, test } from '@jest/globals';
import { SmartRouter } from 'hono/router/smart-router';
import { v1MethodToLegacyJsonRpc } from '@a2a-js/sdk/compat/v0_3';
import { PARAMS_0_3 } from '../../../src/frontend/a2a/http/params-0.3.ts';
import { PARAMS } from '../../../src/frontend/a2a/http/params.ts';
import { opsRoutes } from '../../../src/frontend/ops/routes.ts';
import { ClientFrameSchema } from '../../../src/wire/gen/agenthub/v1/session_pb.ts';
import { TestBroker } from '../../support/brokers/broker.ts';
import { HttpClient } from '../../support/clients/http-api.ts';
import { HttpMcpCaller } from '../../support/clients/mcp-caller.ts';
import { Registry } from '../../../src/wire/gen/agenthub/v1/registry_pb.ts';
import { CONFIGURATIONS } from './matrix/configurations.ts';
import { FIELDS } from './matrix/fields.ts';
import { OPERATIONS } from './matrix/operations.ts';
import { OWN_FRAMES } from './matrix/operations/sessions.ts';
import { messageShape, OpenApiShapes, reachable } from './matrix/shapes.ts';
import { SEES } from './matrix/table.ts';
import { columnOf, requiredOf } from './matrix/verdict.ts';

describe('the access matrix', () => {
  let hub: TestBroker;
  let rpcs: string[];
  let routes: string[];
  let openApi: OpenApiShapes;

  // Reflection omits A2A, and a route need not be in the OpenAPI document. So this asks the libraries what they have got.
  beforeAll(async () => {
    using registered = jest.spyOn(Server.prototype, 'register');
    using added = jest.spyOn(SmartRouter.prototype, 'add');
    hub = new TestBroker({});
    await hub.start();
    openApi = new OpenApiShapes((await new HttpClient(hub.embedded.httpPort).get('/v1/openapi.json')).json);
    rpcs = registered.mock.calls.map(([path]) => path);
    routes = added.mock.calls
      // A second handler for all methods of a path only answers 405.
      .filter(([method, path], at, all) => method !== 'ALL' || all.findIndex((one) => one[1] === path) === at)
      .map(([method, path]) => `${method} ${path.replaceAll(/:(\w+)/g, '{$1}')}`);
  });
  afterAll(() => hub.remove());

  test('has a row for every RPC', () => {
    const a2a = rowsOf('A2A gRPC').map((name) => `/lf.a2a.v1.A2AService/${name}`);
    expectRows([...rowsOf('gRPC'), ...a2a], rpcs);
  });

  test("has a row for every field of a client's frame", () => {
    const frames = OPERATIONS.filter(({ name }) => name.endsWith('/Connect')).map(
      ({ variant }) => variant!.split(',')[0]!,
    );
    expectRows(
      [...frames, ...OWN_FRAMES],
      ClientFrameSchema.fields.map(({ name }) => name),
    );
  });

  test('has a row for every route', () => {
    const operational = [...opsRoutes(undefined as never)].flatMap(([path, methods]) =>
      Object.keys(methods).map((method) => `${method} ${path}`),
    );
    expectRows(rowsOf('HTTP'), [...routes, ...operational]);
  });

  test('has a row for every method of A2A over HTTP', () => {
    expectRows(rowsOf('A2A JSON-RPC'), Object.keys(PARAMS));
    expectRows(rowsOf('A2A REST'), [...Object.keys(PARAMS), 'card']);
    expectRows(rowsOf('A2A JSON-RPC 0.3').map(v1MethodToLegacyJsonRpc), Object.keys(PARAMS_0_3));
  });

  test('has a row for every tool of MCP', async () => {
    await hub.call(Registry.method.putCard, { mailbox: 'type:capability', card: { description: 'works' } });
    const { tools } = JSON.parse(await new HttpMcpCaller(hub).request('tools/list')).result;
    expectRows(rowsOf('MCP'), ['tools/list', ...tools.map(({ name }) => name)]);
  });

  test('has a row for every field of a response', async () => {
    const files = globSync(`${import.meta.dirname}/../../../src/wire/gen/**/*_pb.ts`);
    const exported = (await Promise.all(files.map((file) => import(file)))).flatMap(Object.values);
    const services: DescService[] = exported.filter((one) => one?.kind === 'service');
    const shapes = reachable([
      ...services.flatMap(({ methods }) => methods.map(({ output }) => messageShape(output))),
      ...openApi.components.values(),
      ...openApi.operations.values().flatMap((responses) => responses.values()),
    ]);
    expectRows(
      [...FIELDS].flatMap(([name, fields]) => [...fields.keys()].map((field) => `${name}: ${field}`)),
      shapes.flatMap(({ name, fields }) => [...fields.keys()].map((field) => `${name}: ${field}`)),
    );
  });

  test('assigns only known classes to fields', () => {
    const assigned = new Set(
      FIELDS.values().flatMap((fields) => fields.values().flatMap((classes) => classes ?? [])),
    );
    expect([...assigned].filter((content) => content !== 'any' && !(content in SEES))).toEqual([]);
  });

  test('requires each class that a caller may see from some operation', () => {
    const callers = CONFIGURATIONS.flatMap((configuration) => configuration.callers);
    const required = new Set(
      OPERATIONS.flatMap((operation) =>
        callers.flatMap((caller) =>
          requiredOf(operation, caller).map((content) => `${columnOf(operation, caller)}: ${content}`),
        ),
      ),
    );
    const allowed = Object.entries(SEES).flatMap(([content, cells]) =>
      Object.keys(cells)
        .filter((column) => cells[column] === 'yes')
        .map((column) => `${column}: ${content}`),
    );
    expect(allowed.filter((cell) => !required.has(cell))).toEqual([]);
  });
});

function rowsOf(protocol: string): string[] {
  return OPERATIONS.filter((operation) => operation.protocol === protocol).map(({ name }) => name);
}

function expectRows(rows: readonly string[], served: readonly string[]): void {
  const [known, existing] = [new Set(rows), new Set(served)];
  const differences = {
    withoutRow: [...existing.difference(known)],
    notServed: [...known.difference(existing)],
  };
  expect(differences).toEqual({ withoutRow: [], notServed: [] });
}
