package guesses

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"
)

const (
	year = 366 * 24 * time.Hour
	// After so many years, weekdays and leap days repeat.
	calendarYears = 28
)

// HasTimeNearNow reports whether a default may come from the clock, two readings of which can be
// equal. A start writes such a default into the input. It is never a reason to refuse.
func HasTimeNearNow(tree any) bool {
	switch typed := tree.(type) {
	case string:
		day, err := dayOf(typed)
		return err == nil && time.Since(day).Abs() < year
	case json.Number:
		number, _ := typed.Float64()
		return slices.ContainsFunc([]float64{1, 1e3, 1e6, 1e9}, func(perSecond float64) bool {
			return math.Abs(number/perSecond-float64(time.Now().Unix())) < year.Seconds()
		})
	case map[string]any:
		return slices.ContainsFunc(slices.Collect(maps.Values(typed)), HasTimeNearNow)
	}
	return false
}

// YearsLater moves the times in a tree far from the present.
func YearsLater(tree any) any {
	switch typed := tree.(type) {
	case map[string]any:
		moved := map[string]any{}
		for name, item := range typed {
			moved[name] = YearsLater(item)
		}
		return moved
	case []any:
		moved := make([]any, len(typed))
		for at, item := range typed {
			moved[at] = YearsLater(item)
		}
		return moved
	case string:
		if day, err := dayOf(typed); err == nil {
			return fmt.Sprintf("%04d%s", day.Year()+calendarYears, typed[len("2006"):])
		}
	case json.Number:
		if number, _ := typed.Float64(); HasTimeNearNow(typed) {
			return json.Number(strconv.FormatFloat(2*number, 'f', 0, 64))
		}
	}
	return tree
}

func dayOf(text string) (time.Time, error) {
	return time.Parse(time.DateOnly, text[:min(len(text), len(time.DateOnly))])
}
