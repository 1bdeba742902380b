package agenthub

import (
	"strings"
	"testing"
)

func TestEraseNamesInvalidTextWithoutQuotingTheSelector(t *testing.T) {
	_, client := startScripted(t)
	_, err := client.Erase(t.Context(), ByHeader("user", "secret\xff"), nil)
	if err == nil || !strings.Contains(err.Error(), "is not UTF-8") || strings.Contains(err.Error(), "secret") {
		t.Error(err)
	}
}
