package agenthub

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pb "agenthub/agenthubv1"
)

func connectForUploads(t *testing.T, address string) *Client {
	t.Helper()
	client, err := Connect(t.Context(), address, &Options{Logger: quiet, LargePayloads: true})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

func randomBytes(size int) []byte {
	data := make([]byte, size)
	rand.Read(data)
	return data
}

func uploadOf(text string) *UploadSource { return Upload(strings.NewReader(text), "") }

func echoUpload(ctx context.Context, task *Task) (any, error) {
	return Upload(task.Open(ctx), task.ContentType), nil
}

func expectBytes(t *testing.T, reader io.ReadCloser, want []byte) {
	t.Helper()
	defer reader.Close()
	if got, err := io.ReadAll(reader); err != nil || !bytes.Equal(got, want) {
		t.Errorf("other content: %d bytes for %d, %v", len(got), len(want), err)
	}
}

func expectTaskFailure(t *testing.T, client *Client, input TaskInput, attempts int, cause string) {
	t.Helper()
	input.MaxAttempts, input.Backoff = 2, time.Millisecond
	_, err := client.Request(t.Context(), input, nil)
	var failed *TaskFailedError
	if !errors.As(err, &failed) || failed.Result.Attempts != attempts || !strings.Contains(err.Error(), cause) {
		t.Errorf("want %q after %d attempts, got %v", cause, attempts, err)
	}
}

// storedTask publishes a task, and looks it up.
func storedTask(t *testing.T, client *Client, payload any) *Task {
	t.Helper()
	receipt, err := client.Publish(t.Context(), TaskInput{To: t.Name(), Payload: payload})
	if err != nil {
		t.Fatal(err)
	}
	info, err := client.GetTask(t.Context(), t.Name(), receipt.ID, &GetTaskOptions{IncludeTask: true})
	if err != nil {
		t.Fatal(err)
	}
	return info.Task
}

func lastEventOf(t *testing.T, client *Client, input TaskInput) (last Event, err error) {
	stream, err := client.Stream(t.Context(), input)
	if err == nil {
		for last, err = range stream.All(t.Context()) {
		}
	}
	return last, err
}

func TestUploadsAndInlinePayloadsMakeTheRoundTrip(t *testing.T) {
	client := connectForUploads(t, address)
	startWorker(t, client, t.Name(), echoUpload, nil)
	for _, data := range [][]byte{nil, randomBytes(5<<20 + 7)} {
		result := mustRequest(t, client, TaskInput{To: t.Name(), Payload: Upload(bytes.NewReader(data), "audio/wav")})
		if result.Size() != int64(len(data)) || result.ContentType != "audio/wav" || result.Decode(new(any)) != ErrLargePayload {
			t.Errorf("got %+v", result)
		}
		expectBytes(t, result.Open(t.Context()), data)
	}
	for _, payload := range []any{"abc", uploadOf("abc")} {
		end, err := lastEventOf(t, client, TaskInput{To: t.Name(), Payload: payload})
		if err != nil {
			t.Fatal(err)
		}
		expectBytes(t, end.Result.Open(t.Context()), []byte("abc"))
	}
}

func TestUploadIsNeverAnEmptyPayloadForAClientWithoutLargePayloads(t *testing.T) {
	client := connectAgent(t, address, "")
	startWorker(t, client, t.Name(), echoUpload, nil)
	expectTaskFailure(t, client, TaskInput{To: t.Name(), Payload: uploadOf("abc")}, 1, "Options.LargePayloads")
	result, err := client.Request(t.Context(), TaskInput{To: t.Name(), Payload: "abc", ID: rand.Text(), KeepResult: true}, nil)
	if err != ErrLargePayload {
		t.Fatalf("Request: %v", err)
	}
	expectBytes(t, result.Open(t.Context()), []byte("abc"))
	kept := mustRequest(t, connectForUploads(t, address), TaskInput{To: t.Name(), Payload: "abc", ID: result.TaskID, KeepResult: true})
	expectBytes(t, kept.Open(t.Context()), []byte("abc"))
	if _, err := client.GetTask(t.Context(), t.Name(), result.TaskID, &GetTaskOptions{IncludeResult: true}); err != ErrLargePayload {
		t.Errorf("GetTask: %v", err)
	}
	if _, err := lastEventOf(t, client, TaskInput{To: t.Name()}); err != ErrLargePayload {
		t.Errorf("Stream: %v", err)
	}
}

func TestUploadsIdentifySubtasksByTheirContent(t *testing.T) {
	client := connectForUploads(t, address)
	startWorker(t, client, t.Name(), func(ctx context.Context, task *Task) (any, error) {
		publish := func(text string) string {
			receipt, _ := task.Publish(ctx, TaskInput{To: "upload-child", Payload: uploadOf(text)}, nil)
			return receipt.Duplicate.String()
		}
		if task.Attempt == 1 {
			return publish("a"), errors.New("once more")
		}
		return publish("b") + " " + publish("a"), nil
	}, nil)
	if result := mustRequest(t, client, TaskInput{To: t.Name(), Backoff: time.Millisecond}); string(result.Payload) != "no yes" {
		t.Errorf("duplicates: %s", result.Payload)
	}
}

func truncatedUpload() *UploadSource {
	return Upload(io.MultiReader(strings.NewReader("abc"), iotest.ErrReader(io.ErrUnexpectedEOF)), "")
}

func TestUploadErrorsNameTheirCauseAndPublishNothing(t *testing.T) {
	client, used := connectForUploads(t, address), uploadOf("abc")
	storedTask(t, client, used)
	for cause, payload := range map[string]any{
		"unexpected EOF":    truncatedUpload(),
		"read already":      used,
		"without a reader":  Upload(nil, ""),
		"the whole payload": []any{uploadOf("abc")},
		"agenthub.Upload":   make([]byte, 4<<20+1),
	} {
		_, err := client.Publish(t.Context(), TaskInput{To: t.Name(), ID: "a", Payload: payload})
		if err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("want %q, got %v", cause, err)
		}
	}
	if _, err := client.GetTask(t.Context(), t.Name(), "a", nil); status.Code(err) != codes.NotFound {
		t.Errorf("got %v", err)
	}
}

func TestUploadToABrokerWithoutUploadsNamesTheLimit(t *testing.T) {
	_, client := startScripted(t)
	_, err := client.Publish(t.Context(), TaskInput{To: "a", Payload: uploadOf("abc")})
	if status.Code(err) != codes.FailedPrecondition || !strings.Contains(err.Error(), "raise limits.payloadBytes") {
		t.Errorf("got %v", err)
	}
}

func TestUploadOfABlockedSourceEndsWithItsContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	reader, writer := io.Pipe()
	go func() {
		writer.Write([]byte("abc"))
		cancel()
	}()
	_, err := connectForUploads(t, address).Publish(ctx, TaskInput{To: t.Name(), Payload: Upload(reader, "")})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func damageFile(dir, name string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error {
		if filepath.Base(path) != name {
			return nil
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		data[len(data)/2] ^= 1
		return os.WriteFile(path, data, 0o600)
	})
}

func TestUploadFailuresInAHandlerAreRetriedOnlyIfThatCanHelp(t *testing.T) {
	b := startBroker(t, "--limits-payload-bytes=1MiB")
	client := connectForUploads(t, b.address)
	startWorker(t, client, "clerk", func(ctx context.Context, task *Task) (any, error) {
		switch task.Type {
		case "Open":
			return nil, task.Decode(new(any))
		case "limits.payloadBytes":
			return Upload(rand.Reader, ""), nil
		case "EOF":
			return truncatedUpload(), nil
		}
		return Upload(task.Open(ctx), ""), damageFile(b.dir, task.uploaded.ref.Id)
	}, nil)
	for cause, attempts := range map[string]int{"Open": 1, "limits.payloadBytes": 1, "damaged": 1, "EOF": 2} {
		input := TaskInput{To: "clerk", Type: cause, Payload: uploadOf(strings.Repeat("1", 10_000))}
		expectTaskFailure(t, client, input, attempts, cause)
	}
}

func TestUploadWithAWrongChecksumWithholdsItsLastBytes(t *testing.T) {
	data := randomBytes(1 << 20)
	task := storedTask(t, connectForUploads(t, address), Upload(bytes.NewReader(data), ""))
	reader := task.Open(t.Context())
	defer reader.Close()
	reader.Read(data[:1])
	task.uploaded.ref.Sha256[0] ^= 1
	if _, err := io.ReadFull(reader, data[1:]); status.Code(err) != codes.DataLoss {
		t.Errorf("got %v", err)
	}
}

// interruptingReader calls interrupt on each read after the first MiB.
type interruptingReader struct {
	*bytes.Reader
	interrupt func()
}

func (r interruptingReader) Read(into []byte) (int, error) {
	if int(r.Size())-r.Len() > 1<<20 {
		r.interrupt()
	}
	return r.Reader.Read(into)
}

func TestUploadStartsAgainAndDownloadResumesAfterALostConnection(t *testing.T) {
	p := startProxy(t, address)
	client := connectForUploads(t, p.address)
	// More than the flow-control window, so that the cut interrupts the download.
	data := randomBytes(sessionWindowBytes + 4<<20)
	source := interruptingReader{bytes.NewReader(data), sync.OnceFunc(p.cut)}
	source.Seek(3, io.SeekStart)
	reader := storedTask(t, client, Upload(source, "")).Open(t.Context())
	expectBytes(t, io.NopCloser(io.LimitReader(reader, 997)), data[3:1000])
	p.cut()
	expectBytes(t, reader, data[1000:])

	unseekable := io.MultiReader(interruptingReader{bytes.NewReader(data), sync.OnceFunc(p.cut)})
	if _, err := client.Publish(t.Context(), TaskInput{To: t.Name(), Payload: Upload(unseekable, "")}); status.Code(err) != codes.Unavailable {
		t.Errorf("an interrupted source that can't seek: %v", err)
	}
}

func TestUploadAndDownloadRenewARefusedToken(t *testing.T) {
	const token = "the-current-token"
	t.Setenv("AGENTHUB_AUTH_TOKENS", token)
	t.Setenv("AGENTHUB_CLIENT_TOKEN", token)
	client := connectForUploads(t, startBroker(t).address)
	// The broker refuses the calls of this connection, but does not ask the session to reconnect.
	expireToken := func() {
		client.session.mu.Lock()
		defer client.session.mu.Unlock()
		client.session.renewedAt = time.Time{}
		client.session.link.outgoing = func(ctx context.Context) context.Context {
			return metadata.AppendToOutgoingContext(ctx, "authorization", "Bearer expired")
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	task := storedTask(t, client, uploadOf("abc"))
	expireToken()
	expectBytes(t, task.Open(ctx), []byte("abc"))
	expireToken()
	if _, err := client.Publish(ctx, TaskInput{To: t.Name(), Payload: uploadOf("abc")}); err != nil {
		t.Error(err)
	}
}

func TestChildIDOfAnUploadCoversItsChecksumAndOptions(t *testing.T) {
	parent := &pb.Delivery{Task: &pb.Task{To: "type:plan", Id: "t1"}, AcceptedAtMs: 1_700_000_000_000}
	child := &pb.Task{
		To: "ocr", Type: "pdf", PayloadRef: &pb.PayloadRef{Sha256: []byte("sum")},
		ContextId: "chat", Headers: map[string]string{"lang": "de", "é": ""}, Parent: &pb.TaskParent{Detached: true},
	}
	if id := new(childIDs).next(parent, child, ""); id != "a75924c63a8b73a1fb3694d62fe912d1" {
		t.Errorf("the ID is %s", id)
	}
}

func TestFailedCallClosesItsUnsentUpload(t *testing.T) {
	client := connectForUploads(t, address)
	broken := TaskInput{To: t.Name(), Payload: Upload(iotest.ErrReader(fs.ErrClosed), "")}
	for name, call := range map[string]func(TaskInput) (any, error){
		"batch": func(input TaskInput) (any, error) {
			return client.PublishBatch(t.Context(), []TaskInput{broken, input})
		},
		"request":  func(input TaskInput) (any, error) { return client.Request(t.Context(), input, nil) },
		"stream":   func(input TaskInput) (any, error) { return client.Stream(t.Context(), input) },
		"sub-task": func(input TaskInput) (any, error) { return new(Task).Publish(t.Context(), input, nil) },
	} {
		reader, writer := io.Pipe()
		writer.Close()
		_, callErr := call(TaskInput{To: "*", Payload: Upload(reader, "")})
		if _, err := reader.Read(nil); callErr == nil || err != io.ErrClosedPipe {
			t.Errorf("%s: the call returned %v, and the source %v", name, callErr, err)
		}
	}
}
