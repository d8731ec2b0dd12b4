package tasks

import (
	"fmt"
	"time"
)

// A Date is a calendar day without a time zone. Its JSON is "YYYY-MM-DD", which [time.Time] cannot decode.
type Date struct {
	Year  int
	Month time.Month
	Day   int
}

// DateOf returns the day of a time, in the time's location.
func DateOf(moment time.Time) Date {
	year, month, day := moment.Date()
	return Date{year, month, day}
}

// In returns the start of the day in a location.
func (d Date) In(location *time.Location) time.Time {
	return time.Date(d.Year, d.Month, d.Day, 0, 0, 0, 0, location)
}

// String returns YYYY-MM-DD.
func (d Date) String() string { return fmt.Sprintf("%04d-%02d-%02d", d.Year, d.Month, d.Day) }

// MarshalText fails for a day that does not exist, including the zero value.
func (d Date) MarshalText() ([]byte, error) {
	text := []byte(d.String())
	return text, new(Date).UnmarshalText(text)
}

// UnmarshalText reads YYYY-MM-DD.
func (d *Date) UnmarshalText(text []byte) error {
	parsed, err := time.Parse(time.DateOnly, string(text))
	if err == nil {
		*d = DateOf(parsed)
	}
	return err
}
