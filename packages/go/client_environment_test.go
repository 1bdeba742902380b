package agenthub

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

type variables map[string]string

func (v variables) lookup(name string) string { return v[name] }

func writeFile(t *testing.T, path, content string) string {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestEnvironmentMatchesTheSharedVectors(t *testing.T) {
	text, err := os.ReadFile("../../test/conformance/sdk/environment.json")
	if err != nil {
		t.Fatal(err)
	}
	var vectors []struct {
		Title, Token, Namespace, Error string
		Env                            variables
		Addresses                      []string
	}
	if err := json.Unmarshal(text, &vectors); err != nil || len(vectors) == 0 {
		t.Fatal(vectors, err)
	}
	for _, vector := range vectors {
		t.Run(vector.Title, func(t *testing.T) {
			d, err := newDialer("", &Options{}, vector.Env.lookup)
			if err != nil || vector.Error != "" {
				if err == nil || vector.Error == "" || !strings.Contains(err.Error(), vector.Error) {
					t.Errorf("got %v, want an error with %q", err, vector.Error)
				}
				return
			}
			token, err := d.token(t.Context())
			if err != nil || !slices.Equal(d.addresses, vector.Addresses) || token != vector.Token || d.namespace != vector.Namespace {
				t.Errorf("got %q, token %q, namespace %q, %v", d.addresses, token, d.namespace, err)
			}
		})
	}
}

func TestAddressArgumentIsParsedOrRefused(t *testing.T) {
	for address, want := range map[string]string{
		"grpc://hub:6000/, b,":  "hub:6000 b:50051",
		":6000":                 "localhost:6000",
		"[::1]":                 "[::1]:50051",
		"unix:///run/hub.sock":  "unix:///run/hub.sock",
		"passthrough:///hub:1":  "passthrough:///hub:1",
		"hub:0":                 "",
		"hub:6000:1":            "",
		"my hub":                "",
		"[hub]:6000":            "",
		"grpc://":               "",
		",":                     "",
		"https://me:secret@hub": "",
	} {
		targets, err := parseAddresses(address, "the address", defaultPort)
		if got := strings.Join(targets, " "); got != want || (err != nil && strings.Contains(err.Error(), "secret")) {
			t.Errorf("%s: got %q, %v, want %q", address, got, err, want)
		}
	}
}

func TestArgumentsWinOverTheEnvironment(t *testing.T) {
	env := variables{
		"AGENTHUB_BROKER_ADDR": "http://other", "AGENTHUB_BROKER_PORT": "7000", namespaceVariable: "other",
		tokenFileVariable: "missing", caFileVariable: "missing",
	}
	options := &Options{Token: "mine", Namespace: "mine", TLS: &tls.Config{}}
	d, err := newDialer("hub", options, env.lookup)
	if err != nil {
		t.Fatal(err)
	}
	token, _ := d.token(t.Context())
	config, _ := d.tls()
	if d.addresses[0] != "hub:50051" || token != "mine" || d.namespace != "mine" || config != options.TLS {
		t.Errorf("%+v, token %q", d, token)
	}
}

func TestTokenFileIsReadForEachConnectionInAnyUnicodeEncoding(t *testing.T) {
	path := writeFile(t, filepath.Join(t.TempDir(), "token"), "first")
	d, err := newDialer("", &Options{}, variables{tokenFileVariable: path, tokenVariable: "other"}.lookup)
	if err != nil {
		t.Fatal(err)
	}
	for content, want := range map[string]string{" a\n": "a", "\xef\xbb\xbfb\r\n": "b", "\xff\xfec\x00\n\x00": "c"} {
		writeFile(t, path, content)
		if got, err := d.token(t.Context()); got != want || err != nil {
			t.Errorf("got %q, %v, want %q", got, err, want)
		}
	}
}

func TestTildeInThePathOfAFileIsTheHomeFolder(t *testing.T) {
	home := t.TempDir()
	t.Setenv("HOME", home)
	writeFile(t, filepath.Join(home, "token"), "mine")
	if got, err := readText(tokenFileVariable, "~/token"); string(got) != "mine" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestTokenFileThatHasAlwaysBeenEmptyMeansNoToken(t *testing.T) {
	path := writeFile(t, filepath.Join(t.TempDir(), "token"), "")
	d, err := newDialer("", &Options{}, variables{tokenFileVariable: path}.lookup)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := d.token(t.Context()); got != "" || err != nil {
		t.Errorf("got %q, %v", got, err)
	}
}

func TestReaderRetriesWhileCertificatesAreRewritten(t *testing.T) {
	d := dialer{tls: func() (*tls.Config, error) { return tlsFiles{ca: "missing"}.load("") }}
	_, err := d.open("localhost:1")
	if refusal, ok := err.(*Error); !ok || !isTransient(refusal) {
		t.Errorf("got %v", err)
	}
}

func TestInvalidCredentialVariablesAreNamedBeforeConnecting(t *testing.T) {
	junk := writeFile(t, filepath.Join(t.TempDir(), "junk"), "junk")
	for _, each := range []struct {
		env  variables
		want string
	}{
		{variables{tokenFileVariable: junk + ".missing"}, tokenFileVariable},
		{variables{tokenFileVariable: writeFile(t, junk+".utf16", "a\x00b\x00")}, "save it as UTF-8"},
		{variables{tokenFileVariable: writeFile(t, junk+".latin1", "caf\xe9")}, "save it as UTF-8"},
		{variables{tlsVariable: "maybe"}, tlsVariable},
		{variables{caFileVariable: junk}, caFileVariable},
		{variables{certFileVariable: junk}, keyFileVariable},
		{variables{certFileVariable: junk, keyFileVariable: junk}, certFileVariable},
	} {
		if _, err := newDialer("", &Options{}, each.env.lookup); err == nil || !strings.Contains(err.Error(), each.want) {
			t.Errorf("%v: %v", each.env, err)
		}
	}
}

func TestTLSVariablesConnectToBrokerWithTLS(t *testing.T) {
	server := httptest.NewTLSServer(nil)
	server.Close()
	private, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	writePEM := func(kind string, content []byte) string {
		return writeFile(t, filepath.Join(t.TempDir(), "pem"), string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: content})))
	}
	cert, key := writePEM("CERTIFICATE", server.Certificate().Raw), writePEM("PRIVATE KEY", private)
	b := startBroker(t, "--data-log", "memory", "--tls-cert-file", cert, "--tls-key-file", key)
	for name, value := range (variables{
		"AGENTHUB_BROKER_ADDR": b.address, caFileVariable: cert, serverNameVariable: "example.com",
		certFileVariable: cert, keyFileVariable: key,
	}) {
		t.Setenv(name, value)
	}
	client, err := Connect(context.Background(), "", &Options{Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	if config, err := client.session.dialer.tls(); err != nil || len(config.Certificates) != 1 || config.ServerName != "example.com" {
		t.Errorf("%+v, %v", config, err)
	}
}
