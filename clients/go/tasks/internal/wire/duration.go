package wire

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"
	"time"
)

const day = 24 * time.Hour

// formatDuration writes ISO 8601 in days or less, because longer units have no fixed length.
func formatDuration(duration time.Duration) string {
	text, rest := "P", uint64(duration)
	if duration < 0 {
		text, rest = "-P", -rest
	}
	take := func(unit time.Duration, designator string) string {
		count := rest / uint64(unit)
		if rest %= uint64(unit); count == 0 {
			return ""
		}
		return fmt.Sprint(count, designator)
	}
	days, clock := take(day, "D"), take(time.Hour, "H")+take(time.Minute, "M")
	if rest > 0 || duration == 0 {
		clock += strings.TrimSuffix(strings.TrimRight(fmt.Sprintf("%d.%09d", rest/1e9, rest%1e9), "0"), ".") + "S"
	}
	if clock != "" {
		clock = "T" + clock
	}
	return text + days + clock
}

var (
	durationPattern = regexp.MustCompile(
		`^([-+]?)P(?:(\d{1,20})Y)?(?:(\d{1,20})W)?(?:(\d{1,20})D)?(?:T(?:(\d{1,20})H)?(?:(\d{1,20})M)?(?:(\d{1,20}(?:\.\d{1,20})?)S)?)?$`)
	// The units of the pattern's numbers. Pydantic writes years of 365 days.
	durationUnits = []time.Duration{365 * day, 7 * day, day, time.Hour, time.Minute, time.Second}
)

func parseDuration(text string) (time.Duration, error) {
	parts := durationPattern.FindStringSubmatch(text)
	if parts == nil || strings.HasSuffix(text, "P") || strings.HasSuffix(text, "T") {
		return 0, fmt.Errorf(`%.64q is not an ISO 8601 duration without months, such as "PT30S"`, text)
	}
	sum := new(big.Rat)
	for i, unit := range durationUnits {
		if count, isGiven := new(big.Rat).SetString(parts[1] + parts[i+2]); isGiven {
			sum.Add(sum, count.Mul(count, big.NewRat(int64(unit), 1)))
		}
	}
	nanoseconds := new(big.Int).Quo(sum.Num(), sum.Denom())
	if !nanoseconds.IsInt64() {
		return 0, fmt.Errorf("%q does not fit into a time.Duration, which has at most 292 years", text)
	}
	return time.Duration(nanoseconds.Int64()), nil
}
