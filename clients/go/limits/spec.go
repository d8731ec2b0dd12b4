package limits

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	willow "github.com/willow-project/willow/clients/go"
)

// waitingKey is the key of rules that limit how many items wait.
const waitingKey = "_willow_queue_waiting"

// spec is what people write. See manifests/crd.yaml.
type spec struct {
	Keys      string          `json:"keys"`
	Limit     *willow.Limit   `json:"limit"`
	Waiting   *willow.Limit   `json:"waiting"`
	Per       string          `json:"per"`
	TimeZone  string          `json:"timeZone"`
	Mode      willow.RuleMode `json:"mode"`
	Adaptive  bool            `json:"adaptive"`
	Pace      bool            `json:"pace"`
	Burst     uint64          `json:"burst"`
	Overrides []override      `json:"overrides"`
	Shares    []share         `json:"shares"`
}

type override struct {
	Name  string       `json:"name"`
	Keys  string       `json:"keys"`
	Limit willow.Limit `json:"limit"`
}

type share struct {
	Name      string `json:"name"`
	Keys      string `json:"keys"`
	Guarantee uint64 `json:"guarantee"`
}

// wanted is how a rule should be.
type wanted struct {
	rule willow.CreateRuleRequest
	// overrides has the overrides and the shares, by name.
	overrides map[string]willow.CreateOverrideRequest
	// names has their names, by their keys.
	names map[string]string
}

// wantedBy reads an object.
func wantedBy(object *unstructured.Unstructured) (*wanted, error) {
	var spec spec
	text, err := json.Marshal(object.Object["spec"])
	if err == nil {
		err = json.Unmarshal(text, &spec)
	}
	if err != nil {
		return nil, err
	}
	keys, err := parseKeys(spec.Keys)
	if err != nil {
		return nil, fmt.Errorf("keys: %w", err)
	}
	want := &wanted{overrides: map[string]willow.CreateOverrideRequest{}, names: map[string]string{}}
	want.rule = willow.CreateRuleRequest{
		Name: object.GetName(), KeyValues: keys, Mode: willow.RuleModeEnforce, TimeZone: spec.TimeZone, Beside: true,
		Adaptive: spec.Adaptive, Pace: spec.Pace || spec.Burst > 0, Burst: spec.Burst,
	}
	switch {
	case spec.Waiting != nil:
		want.rule.Limit, keys[waitingKey] = *spec.Waiting, true
	case spec.Limit != nil:
		want.rule.Limit = *spec.Limit
	default:
		return nil, fmt.Errorf("limit: there is none")
	}
	if spec.Mode != "" {
		want.rule.Mode = spec.Mode
	}
	if want.rule.Per, want.rule.Each, err = parseWindow(spec.Per); err != nil {
		return nil, fmt.Errorf("per: %w", err)
	}
	for _, override := range spec.Overrides {
		err = want.add(willow.CreateOverrideRequest{Name: override.Name, Limit: override.Limit}, override.Keys)
		if err != nil {
			return nil, err
		}
	}
	for _, share := range spec.Shares {
		request := willow.CreateOverrideRequest{Name: share.Name, Limit: willow.Unlimited, Guarantee: &share.Guarantee}
		if err := want.add(request, share.Keys); err != nil {
			return nil, err
		}
	}
	return want, nil
}

// update returns a change that makes a rule the wanted one.
func (w *wanted) update(rule *willow.Rule) willow.UpdateRuleRequest {
	request := willow.UpdateRuleRequest{
		Name: w.rule.Name, KeyValues: w.rule.KeyValues, Limit: w.rule.Limit, Mode: w.rule.Mode, Each: w.rule.Each, TimeZone: w.rule.TimeZone,
	}
	if w.rule.Each == "" {
		// 0 takes the window away.
		request.Per = &w.rule.Per
	} else if w.rule.TimeZone == "" {
		// Without this, it would keep the old one.
		request.TimeZone = "UTC"
	}
	// An older server refuses these fields, so they are sent only if they are in use.
	if w.rule.Adaptive || rule.Adaptive {
		request.Adaptive = &w.rule.Adaptive
	}
	if w.rule.Pace {
		request.Burst = max(w.rule.Burst, 1)
	} else if rule.Pace {
		request.Pace = new(false)
	}
	return request
}

// add adds an override or a share.
func (w *wanted) add(request willow.CreateOverrideRequest, keys string) error {
	if _, isTwice := w.overrides[request.Name]; isTwice {
		return fmt.Errorf("%s: an override and a share have this name; give one of them another", request.Name)
	}
	own, err := parseKeys(keys)
	if err != nil {
		return fmt.Errorf("%s: keys: %w", request.Name, err)
	}
	if request.Guarantee == nil {
		if err := w.checkNarrower(own); err != nil {
			return fmt.Errorf("%s: keys: %w", request.Name, err)
		}
	}
	// Willow adds the keys that a request may leave out, and answers with all of them.
	request.KeyValues = willow.KV{}
	if waiting, has := w.rule.KeyValues[waitingKey]; has {
		request.KeyValues[waitingKey] = waiting
	}
	if request.Guarantee != nil {
		maps.Copy(request.KeyValues, w.rule.KeyValues)
	}
	maps.Copy(request.KeyValues, own)
	text, err := json.Marshal(request.KeyValues)
	if err != nil {
		return fmt.Errorf("%s: keys: %w", request.Name, err)
	}
	if other, isTwice := w.names[string(text)]; isTwice {
		return fmt.Errorf("%s: %s has the same keys; remove one of them", request.Name, other)
	}
	w.overrides[request.Name], w.names[string(text)] = request, request.Name
	return nil
}

// checkNarrower refuses an override that lacks a key of the limit, or has another value. Willow would do so, too, but perhaps after an
// override with the same name was deleted.
func (w *wanted) checkNarrower(keys willow.KV) error {
	for _, key := range slices.Sorted(maps.Keys(w.rule.KeyValues)) {
		found, has := keys[key]
		switch wanted := w.rule.KeyValues[key]; {
		case key == waitingKey:
		case !has:
			return fmt.Errorf("%s is missing, which is a key of the limit", key)
		case wanted != willow.Any && found != wanted:
			return fmt.Errorf("%s must be %v, as for the limit", key, wanted)
		}
	}
	return nil
}

// part is a number and its unit, in a length of time.
var part = regexp.MustCompile(`(\d+) ?(ms|s|m|h|d)(?:ays?)? ?`)

// parseWindow reads a length such as 1h 30m, or a period of the calendar.
func parseWindow(text string) (willow.Millis, willow.CalendarPeriod, error) {
	periods := []willow.CalendarPeriod{
		willow.CalendarPeriodHour, willow.CalendarPeriodDay, willow.CalendarPeriodWeek, willow.CalendarPeriodMonth,
	}
	if period := willow.CalendarPeriod(text); slices.Contains(periods, period) {
		return 0, period, nil
	}
	units := map[string]time.Duration{"ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour}
	length := willow.Millis(0)
	for _, part := range part.FindAllStringSubmatch(text, -1) {
		number, err := strconv.ParseUint(part[1], 10, 32)
		if err != nil {
			return 0, "", fmt.Errorf("%s is too long; at most a year is possible", text)
		}
		length += willow.Millis(number) * willow.MillisOf(units[part[2]])
	}
	if length == 0 && text != "" {
		return 0, "", fmt.Errorf("%s has no length; leave the window out", text)
	}
	return length, "", nil
}

// differences says in which ways a rule is not as it should be, such as "limit 4 instead of 3".
func (w *wanted) differences(rule *willow.Rule, overrides []willow.Override) []string {
	differences := w.ruleDifferences(rule)
	found := map[string]bool{}
	for _, override := range overrides {
		found[override.Name] = true
		want, isWanted := w.overrides[override.Name]
		if !isWanted {
			differences = append(differences, "the extra override "+override.Name)
		} else if !isSame(want, override) {
			differences = append(differences, "a different override "+override.Name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(w.overrides)) {
		if !found[name] {
			differences = append(differences, "no override "+name)
		}
	}
	return differences
}

func (w *wanted) ruleDifferences(rule *willow.Rule) []string {
	var differences []string
	compare := func(what string, found, want any) {
		if !reflect.DeepEqual(found, want) {
			differences = append(differences, fmt.Sprintf("%s %v instead of %v", what, found, want))
		}
	}
	compare("name", rule.Name, w.rule.Name)
	if !reflect.DeepEqual(rule.KeyValues, w.rule.KeyValues) {
		differences = append(differences, "other keys")
	}
	if rule.Unit != "" {
		differences = append(differences, "the unit "+rule.Unit)
	}
	if rule.AnchorDate != "" {
		differences = append(differences, "the anchor date "+rule.AnchorDate)
	}
	compare("limit", rule.Limit, w.rule.Limit)
	compare("per", windowOf(rule.Per, rule.Each, rule.TimeZone), windowOf(&w.rule.Per, w.rule.Each, w.rule.TimeZone))
	compare("mode", rule.Mode, w.rule.Mode)
	compare("adaptive", rule.Adaptive, w.rule.Adaptive)
	compare("pace", rule.Pace, w.rule.Pace)
	compare("burst", *cmp.Or(rule.Burst, new(uint64(1))), max(w.rule.Burst, 1))
	return differences
}

// windowOf returns a window as text.
func windowOf(length *willow.Millis, period willow.CalendarPeriod, zone string) string {
	switch {
	case period != "" && zone != "" && zone != "UTC":
		return string(period) + " in " + zone
	case period != "":
		return string(period)
	case length != nil && *length > 0:
		// This is 1h0m0s for an hour.
		text := length.Duration().String()
		for _, zero := range []string{"m0s", "h0m"} {
			if strings.HasSuffix(text, zero) {
				text = text[:len(text)-2]
			}
		}
		return text
	default:
		return "none"
	}
}

// like returns the wanted override that an existing one can become.
func (w *wanted) like(override willow.Override) (willow.CreateOverrideRequest, bool) {
	for _, request := range w.overrides {
		if hasKeysOf(request, override) {
			return request, true
		}
	}
	return willow.CreateOverrideRequest{}, false
}

func isSame(want willow.CreateOverrideRequest, override willow.Override) bool {
	return want.Name == override.Name && want.Limit == override.Limit && hasKeysOf(want, override) &&
		reflect.DeepEqual(want.Guarantee, override.Guarantee)
}

// hasKeysOf reports whether an override can become the wanted one. Its keys and its anchor date never change, and neither
// whether it is a share.
func hasKeysOf(want willow.CreateOverrideRequest, override willow.Override) bool {
	return reflect.DeepEqual(want.KeyValues, override.KeyValues) && (want.Guarantee == nil) == (override.Guarantee == nil) &&
		want.AnchorDate == override.AnchorDate
}
