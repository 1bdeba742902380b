package agenthub

import (
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
)

var domainOrUnsafe = regexp.MustCompile(`\..*|[^\w-]`)

// generatedName has the host, so that results and the console show where a task has run.
func generatedName() string {
	host, _ := os.Hostname()
	var token [8]byte
	rand.Read(token[:])
	return fmt.Sprintf("client-%.63s-%x", domainOrUnsafe.ReplaceAllString(host, ""), token)
}
