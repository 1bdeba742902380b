package agenthub

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
)

// programs compiles the examples of a document for the shared test broker, and returns their paths.
func programs(t *testing.T, document string) []string {
	t.Helper()
	text, err := os.ReadFile(document)
	if err != nil {
		t.Fatal(err)
	}
	var paths []string
	for _, shown := range regexp.MustCompile("(?s)```go\n(.*?)```").FindAllSubmatch(text, -1) {
		path := filepath.Join(t.TempDir(), "program")
		source := strings.ReplaceAll(string(shown[1]), "localhost:50051", address)
		file, build := path+".go", []string{"build"}
		if strings.Contains(source, "*testing.T") {
			file, build = path+"_test.go", []string{"test", "-c"}
		}
		if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
			t.Fatal(err)
		}
		if output, err := exec.Command("go", append(build, "-o", path, file)...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %s", document, output)
		}
		paths = append(paths, path)
	}
	return paths
}

func TestReadmeExampleWorks(t *testing.T) {
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	shown := regexp.MustCompile("(?s)```go\n(.*?)```").FindSubmatch(text)
	path := filepath.Join(t.TempDir(), "readme.md")
	whole := "```go\npackage main\n\nimport (\n\"agenthub\"\n\"context\"\n\"fmt\"\n)\n\nfunc main() {\nctx := context.Background()\n" +
		string(shown[1]) + "fmt.Println(string(result.Payload), err)\n}\n```"
	if err := os.WriteFile(path, []byte(whole), 0o600); err != nil {
		t.Fatal(err)
	}
	startWorker(t, connectAgent(t, address, "reader"), "type:summarize", echo, nil)
	output, err := exec.Command(programs(t, path)[0]).CombinedOutput()
	if err != nil || string(output) != "Agents work. People rest. <nil>\n" {
		t.Errorf("%s, %v", output, err)
	}
}

func TestManualExamplesWork(t *testing.T) {
	shown := programs(t, "../../docs/reference/go.md")
	if len(shown) != 8 {
		t.Fatalf("%d programs", len(shown))
	}
	worker := exec.Command(shown[0])
	worker.Stderr = os.Stderr
	if err := worker.Start(); err != nil {
		t.Fatal(err)
	}
	outputs := []string{
		"counting\ncounter {\"words\":3}\n",
		"6\n",
		"type:shout: Converts text to upper case. (online: true, queued: 0)\n",
		"Hello, Ann!\n",
		"8388608 bytes\n",
		"counter type:count-words\n",
	}
	for i, expected := range outputs {
		output, err := exec.Command(shown[i+1]).CombinedOutput()
		if err != nil || !strings.Contains(string(output), expected) {
			t.Errorf("%s, %v", output, err)
		}
	}
	worker.Process.Signal(syscall.SIGTERM)
	if err := worker.Wait(); err != nil {
		t.Error(err)
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", root+":"+os.Getenv("PATH"))
	if output, err := exec.Command(shown[7]).CombinedOutput(); err != nil {
		t.Errorf("%s, %v", output, err)
	}
}
