// Command load generates load with grpc-go, from prepared messages. Its argument names the kind of load. Its input and
// output are JSON; see ../go.ts.
package main

import (
	"encoding/json"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

func main() {
	map[string]func(){
		"calls": func() { answer(calls.run) },
		"open":  func() { answer(open.run) },
	}[os.Args[1]]()
}

func answer[Load, Result any](run func(Load) Result) {
	var asked Load
	must(json.NewDecoder(os.Stdin).Decode(&asked))
	must(json.NewEncoder(os.Stdout).Encode(run(asked)))
}

// A codec that passes bytes through unchanged.
type raw struct{}

func (raw) Marshal(from any) ([]byte, error) { return *(from.(*[]byte)), nil }
func (raw) Name() string                     { return "proto" }
func (raw) Unmarshal(data []byte, to any) error {
	into := to.(*[]byte)
	*into = append((*into)[:0], data...)
	return nil
}

func dial(address string, options ...grpc.DialOption) *grpc.ClientConn {
	connection, err := grpc.NewClient(address, append(options,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.ForceCodec(raw{})))...)
	must(err)
	return connection
}

func must(err error) {
	if err != nil {
		panic(err)
	}
}
