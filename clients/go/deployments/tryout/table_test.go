package tryout

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
)

// A table has what was seen, by situation and version of Kubernetes.
type table struct {
	mu       sync.Mutex
	versions []string
	seen     map[string]map[string]string
}

func newTable() *table { return &table{seen: map[string]map[string]string{}} }

func (t *table) set(situation situation, version, seen string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.seen[situation.name] == nil {
		t.seen[situation.name] = map[string]string{}
	}
	t.seen[situation.name][version] = seen
}

// String writes the table in Markdown. Situations that were left out have no row.
func (t *table) String() string {
	t.mu.Lock()
	defer t.mu.Unlock()
	var text strings.Builder
	fmt.Fprintf(&text, "| situation | expected | %s |\n|---|---|%s\n", strings.Join(t.versions, " | "), strings.Repeat("---|", len(t.versions)))
	for _, situation := range situations {
		if t.seen[situation.name] == nil {
			continue
		}
		fmt.Fprintf(&text, "| %s | %s |", situation.name, situation.expected)
		for _, version := range t.versions {
			cell := strings.NewReplacer("\n", " ", "|", "\\|").Replace(t.seen[situation.name][version])
			fmt.Fprintf(&text, " %s |", cell)
		}
		text.WriteString("\n")
	}
	return text.String()
}

func TestThePageHasEachSituation(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/kubernetes/rollout-situations.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, situation := range situations {
		if row := fmt.Sprintf("| %s | %s", situation.name, situation.expected); !strings.Contains(string(page), "\n"+row) {
			t.Errorf("docs/kubernetes/rollout-situations.md lacks this row:\n%s |", row)
		}
	}
}
