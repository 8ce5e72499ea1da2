package diskusage

import (
	"cmp"
	"context"
	"slices"

	"zodbrepl/restore/browse/graph"
)

// objectsOfMeasuredItem bounds the memory of byPath: it keeps one Space for so many objects. A Plone site has about 40
// objects for each item.
const objectsOfMeasuredItem = 20

// measuredReserve is how many more it may keep. It is a variable for tests.
var measuredReserve = 50_000

// byPath makes groups of the largest items. One scan of the headers measures all items. If they are too many for
// the memory, an earlier scan selects the largest.
func (u *usage) byPath(ctx context.Context, top int) (err error) {
	items := u.itemsBelowTop()
	if len(items) > measuredReserve+len(u.m.From)/objectsOfMeasuredItem {
		items, u.GroupCount, err = u.largestItems(ctx, items, top)
		if err != nil {
			return err
		}
	}

	total, spaces, err := u.measureItems(ctx, items)
	u.Total = total
	if err != nil {
		return err
	}

	numbers := make([]uint32, len(items))
	for i := range numbers {
		numbers[i] = uint32(i)
	}
	numbers, count := largestOf(numbers, top, func(i uint32) int64 { return spaces[i].Size })
	u.GroupCount = max(u.GroupCount, count)

	u.Groups = make([]Space, 0, len(numbers))
	for _, i := range numbers {
		spaces[i].Name, err = u.m.Path(ctx, items[i])
		if err != nil {
			return err
		}
		u.Groups = append(u.Groups, spaces[i])
		u.WarnOfUnlisted(ctx, u.m.View, spaces[i].Name, u.m.OID(items[i]), u.isZope)
	}
	return nil
}

// itemsBelowTop returns the items that may become a group, each container before its members.
func (u *usage) itemsBelowTop() (items []graph.Slot) {
	for _, s := range u.m.Order {
		if u.m.Roles[s] == graph.Item && !u.m.IsGiven(s) {
			items = append(items, s)
		}
	}
	return items
}

// largestItems scans the headers for the sizes alone, and returns the result of largestOf.
func (u *usage) largestItems(ctx context.Context, items []graph.Slot, top int) (_ []graph.Slot, count int, _ error) {
	sizes := make([]int64, len(u.m.From))
	err := u.scan(ctx, func(s graph.Slot, _ uint32, space Space) { sizes[s] += space.Size })
	for _, s := range slices.Backward(u.m.Order) {
		sizes[u.m.From[s]] += sizes[s]
	}

	items, count = largestOf(items, top, func(s graph.Slot) int64 { return sizes[s] })
	return items, count, err
}

// largestOf returns at most top elements, the largest first and equal ones in their order, and counts all that are
// not empty.
func largestOf[T any](all []T, top int, size func(T) int64) (largest []T, count int) {
	trim := func() {
		slices.SortStableFunc(largest, func(a, b T) int { return cmp.Compare(size(b), size(a)) })
		largest = largest[:min(len(largest), top)]
	}
	for _, one := range all {
		if size(one) == 0 {
			continue
		}
		count++
		largest = append(largest, one)
		if len(largest) == 2*top {
			trim()
		}
	}
	trim()
	return largest, count
}

// measureItems scans the headers for the space of some items, with all that is below each. A container must come
// before its members.
func (u *usage) measureItems(ctx context.Context, items []graph.Slot) (total Space, ofItems []Space, _ error) {
	m := u.m
	nearest := make([]uint32, len(m.From)) // for each object an index of spaces, where 0 is the total
	for i, s := range items {
		nearest[s] = uint32(i + 1)
	}
	for _, s := range m.Order {
		nearest[s] = cmp.Or(nearest[s], nearest[m.From[s]])
	}

	spaces := make([]Space, len(items)+1)
	err := u.scan(ctx, func(s graph.Slot, _ uint32, space Space) { spaces[nearest[s]].add(space) })
	for i, s := range slices.Backward(items) {
		spaces[nearest[m.From[s]]].add(spaces[i+1])
	}
	return spaces[0], spaces[1:], err
}
