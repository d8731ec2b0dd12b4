package willow

import "testing"

func TestAReasonSaysWhatIsInTheWay(t *testing.T) {
	limits := []Blocking{{RuleName: "a", Used: 1, Limit: 1}, {RuleName: "b", Used: 2, Limit: 3}}
	reason := Reason{Reason: ReasonLimited, DeniedBy: limits}
	if text := reason.String(); text != "limited by a (1 of 1 in use), b (2 of 3 in use)" {
		t.Error(text)
	}
	if text := (Reason{Reason: ReasonLimited}).String(); text != "limited by a rule that you may not read" {
		t.Error(text)
	}
	if text := (Reason{Reason: "new"}).String(); text != "new" {
		t.Error(text)
	}
}
