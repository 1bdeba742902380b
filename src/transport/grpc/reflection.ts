import type { DescFile, DescService } from '@bufbuild/protobuf';
import { toBinary } from '@bufbuild/protobuf';
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt';
import { ReflectionService } from '@grpc/reflection';
import type { Handler } from './call.ts';
import { asBuffer } from '../../wire/codec/bytes.ts';
import type { Service } from './server.ts';

/**
 * The services `grpc.reflection.v1.ServerReflection` and its `v1alpha` (https://grpc.io/docs/guides/reflection/), which
 * tell tools such as grpcurl what this server offers.
 */
export function reflection(services: readonly DescService[]): Service[] {
  const files = new Set<DescFile>();
  for (const { file } of services) collect(file, files);
  const fileDescriptorProtos = [...files].map(({ proto }) =>
    asBuffer(toBinary(FileDescriptorProtoSchema, proto)),
  );
  // ReflectionService expects the output of @grpc/proto-loader, but only reads the file descriptors.
  const loaded = { all: { fileDescriptorProtos } } as unknown as ConstructorParameters<
    typeof ReflectionService
  >[0];
  const added: Service[] = [];
  new ReflectionService(loaded).addToServer({
    addService: (definition, { ServerReflectionInfo: handle }) => {
      const ServerReflectionInfo = withBackpressure(handle as unknown as Handler<unknown, unknown>);
      added.push({ definition, implementation: { ServerReflectionInfo } });
    },
  });
  return added;
}

/**
 * Adds backpressure: reads the next request only when the last response was sent. The package would buffer them all.
 */
function withBackpressure(handle: Handler<unknown, unknown>): Handler<unknown, unknown> {
  return (call, respond) => {
    const write = call.write.bind(call);
    call.write = (response) => {
      call.pause();
      return write(response, () => call.resume());
    };
    handle(call, respond);
  };
}

function collect(file: DescFile, into: Set<DescFile>): void {
  if (into.has(file)) return;
  into.add(file);
  for (const dependency of file.dependencies) collect(dependency, into);
}
