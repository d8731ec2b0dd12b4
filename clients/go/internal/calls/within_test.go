package calls

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheInnermostHoldingsCount(t *testing.T) {
	var all []string
	for token := range 18 {
		all = append(all, fmt.Sprintf("lock:0190163d-8694-739b-aea5-966c26f8ad91:%d:0123abcd", token))
	}
	around := WaitContext{inherited: all[:9], resources: []HeldResource{{Names: all[9:]}}}
	if text := around.Header(func(HeldResource) bool { return true }); text != strings.Join(all[2:], ",") {
		t.Error(text)
	}
}
