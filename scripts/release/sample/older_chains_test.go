package main

func readOlderChains(s *site) {
	s.requireChains("late", 2, 2, 1)
	s.verify("late")
	s.requireMoments("late", s.last("common"), s.moments("promoted")[1])
}

func resumeOlderChains(s *site) {
	s.requireFollows("bms3", "late", s.requireDelta("bms2", "late"))

	s.run("bms2", "prune --keep-last 3 -r late")
	s.requireChains("late", 2, 2)
	s.verify("late")
}
