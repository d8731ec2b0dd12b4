package limits

import (
	"cmp"
	"context"
	"errors"
	"reflect"

	willow "github.com/willow-project/willow/clients/go"
)

// An isolated queue has its own copies of the rules, which changes of the originals do not reach. So if the queue of the rollouts is
// isolated, each object has a rule in that space, too.

// copies are the rules in the space of the isolated queue.
type copies struct {
	space  string
	rules  willow.Rules
	byName map[string]*willow.Rule
	// failure says why they are unknown.
	failure error
}

// isolatedSpace returns the space of the queue. It is empty unless the queue is isolated.
func (k *keeper) isolatedSpace(ctx context.Context) (string, error) {
	page, err := k.servers.Queues().Query(ctx, &willow.Search{Where: map[string]willow.Tests{queueKey: {Eq: k.queue}}})
	if errors.Is(err, willow.ErrForbidden) {
		// This identity takes no rollouts from the queue.
		return "", nil
	}
	if err != nil || len(page.Items) == 0 || page.Items[0].Space == cmp.Or(k.servers.SpaceName(), "default") {
		return "", err
	}
	return page.Items[0].Space, nil
}

const queueKey = "_willow_queue_name"

// readCopies returns nil unless the queue is isolated.
func (t *term) readCopies(ctx context.Context) *copies {
	if t.space == "" {
		return nil
	}
	found := &copies{space: t.space, rules: t.servers.Space(t.space).Rules(), byName: map[string]*willow.Rule{}}
	for rule, err := range found.rules.All(ctx, &willow.Search{Limit: 1000}) {
		if found.failure = err; err != nil {
			break
		}
		found.byName[rule.Name] = &rule
	}
	return found
}

// keep makes the copy of a rule what its object says, and returns the verdict for both. `original` is that of the original.
func (c *copies) keep(ctx context.Context, want *wanted, queue string, original verdict) verdict {
	if named, isText := want.rule.KeyValues[queueKey].(string); isText && named != queue {
		return original
	}
	rule, err := c.become(ctx, want)
	if err != nil {
		return notReady("NotCopied", "not in force for the isolated queue %s, in the space %s: %v", queue, c.space, err)
	}
	if verdict := want.verdictOf(rule, false); !verdict.isReady {
		return verdict
	}
	return original
}

func (c *copies) become(ctx context.Context, want *wanted) (*willow.Rule, error) {
	rule, err := c.byName[want.rule.Name], c.failure
	if err == nil && rule == nil {
		rule, err = c.rules.Create(ctx, want.rule)
	}
	if err != nil {
		return nil, err
	}
	if !reflect.DeepEqual(want.rule.KeyValues, rule.KeyValues) {
		return nil, errors.New("a rule with its name has other keys there; delete that rule")
	}
	have := state{rules: c.rules, rule: rule}
	if have.overrides, err = readOverrides(ctx, c.rules, rule); err == nil && len(want.differences(rule, have.overrides)) > 0 {
		err = have.become(ctx, want)
	}
	return have.rule, err
}

// remove deletes the copy of a rule, if there is one.
func (c *copies) remove(ctx context.Context, original *willow.Rule) error {
	if c == nil {
		return nil
	}
	rule := c.byName[original.Name]
	if c.failure != nil || rule == nil || !reflect.DeepEqual(original.KeyValues, rule.KeyValues) {
		return c.failure
	}
	if err := c.rules.Delete(ctx, string(rule.ID)); err != nil && !errors.Is(err, willow.ErrRuleNotFound) {
		return err
	}
	delete(c.byName, original.Name)
	return nil
}
