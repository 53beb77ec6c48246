-- Finds where a pattern matches. A call of Lua's native matcher cannot be preempted, so it only gets as
-- much text as it is certain to finish soon. A longer text is searched window by window.
--
-- A window is a copy of a part of the text. An attempt to match that never reaches the window's end has
-- the same result as in the whole text. The window's `limit` is the last start for which that is certain,
-- and the next window begins after it. Where a window would gain too little, pattern_matcher.lua searches.
--
-- `.-` fails only at the end of the text, so an attempt within the limit never backtracks across one. The
-- work of the sections between them then adds up instead of multiplying. The limit of such a pattern is
-- a start at which it matches, so that no search gets beyond it.
--
-- `charge(steps)` counts native work towards the next checkpoint. `items` and `matcher` are the results
-- of pattern_items.lua and pattern_matcher.lua.

local charge, items, matcher = ...

local find, gsub, match, rep, reverse, sub
  = string.find, string.gsub, string.match, string.rep, string.reverse, string.sub
local floor, insert, ipairs, max, min = math.floor, table.insert, ipairs, math.max, math.min
local charge_bytes = matcher.charge_bytes

local LINEAR_WORK_MAX = 1e7 -- work of Lua's own matcher that grows as the text
local OTHER_WORK_MAX = 3e5 -- or faster: about a millisecond, though such bounds are seldom near the truth
local ANCHORED_WORK_MAX = 5e7 -- of an anchored pattern, should its last run be the whole text
local UNCHARGED = 100 -- native work that is about that of the instructions around it
local NEEDLE_MAX = 32 -- bytes that a plain search may compare at each place
local WINDOW_WORK_MAX = 1e6 -- work in one window
local CHECKPOINT_COST = 5000 -- a charge that causes a checkpoint
local WINDOW_MIN = 64 -- bytes of the first window; each further one has twice as many
local WINDOW_MAX = 16384
local INSPECTED_MAX = 256 -- bytes of a window whose work is bounded by its contents
-- Attempts after a window's limit can fail only because the text is cut, and take quadratic time to do
-- so. More bytes than this also indicate long runs, at which the matcher in Lua is fast.
local EXCESS_MAX = 24
local CHARGED_BYTES_MAX = 512 -- of a text or window whose whole cost is charged for each search
local MARKER = "\255" -- a byte that UTF-8 never has
local MATCHER_BYTES = 2048 -- that the matcher in Lua searches before the native one is tried again

-- --- the cost of a native call -----------------------------------------------------------------------

local function charged(unit, from, length, first, last, ...)
  local work = unit / 4 * (first and last - from + 2 or length)
  if work > UNCHARGED then
    charge(work)
  end
  if not first then
    return nil
  end
  return first, last, ...
end

local function work_of(entry, length)
  local work = entry.unit + entry.scans * (length + 1)
  for step = 1, entry.degree do
    work = work * (length + step) / step
  end
  return work
end

local function longest_run(piece, class)
  local longest, first, last = 0, find(piece, class .. "+")
  local start = sub(class, 1, 1) == "[" and "%f" .. class or "%f[" .. class .. "]"
  while first do
    longest = last - first + 1
    first, last = find(piece, start .. rep(class, longest + 1) .. "+", last + 2)
  end
  charge(#piece * #class / 2)
  return longest
end

-- As `work_of`, for these bytes: a repetition has no more ways to end than its longest run allows.
local function work_in(entry, piece)
  local ways, scanned, runs = #piece + 1, 0, {}
  for _, item in ipairs(entry.items) do
    if item.kind == "most" or item.kind == "least" then
      local run = runs[item.class] or longest_run(piece, item.class)
      runs[item.class] = run
      if item.certain then
        scanned = max(scanned, run)
      else
        ways = ways * (run + 1)
      end
    elseif item.kind == "balance" or item.kind == "again" then
      scanned = #piece
    end
  end
  return ways * (entry.unit + entry.scans * (scanned + 1))
end

-- Returns what to charge if Lua's own matcher may try every place of `length` bytes; otherwise nothing.
local function cost_of(entry, length)
  if entry.unit and entry.unit * length <= ANCHORED_WORK_MAX then
    local work = work_of(entry, length)
    if entry.linear then
      return work <= LINEAR_WORK_MAX and work / 4 or nil
    end
    return work <= OTHER_WORK_MAX and work / 64 or nil
  end
end

-- --- the limit of a window ---------------------------------------------------------------------------

-- The limit is computed from the last item to the first. Each item has a function
-- `step(limit, piece, reversed)`: given the last position in `piece` at which the items after it may
-- start, it returns the last position at which this item may.

local function before_byte(limit)
  return limit - 1
end

local function before_everything()
  return 0
end

local function before_run(class)
  local run = "^" .. class .. "*"
  return function(limit, piece, reversed)
    local _, last = find(reversed, run, #piece + 1 - limit)
    return #piece - last
  end
end

-- A lazy repetition ends with its run, or earlier where the `rest` of the pattern matches.
local function before_lazy_run(class, rest)
  local step, last_match = before_run(class), "^.*()" .. rest
  return function(limit, piece, reversed)
    local before = step(limit, piece, reversed)
    return before == limit and limit or max(before, match(sub(piece, 1, limit - 1), last_match) or 0)
  end
end

local function before_open_pair(item)
  local pair = "[^" .. items.quoted(item.opens) .. "]*%b" .. item.opens .. item.closes
  local strides = {"^" .. rep(pair, 8), "^" .. pair}
  if item.opens == item.closes then -- every one but the last opens a pair
    local step = before_run("[^" .. items.quoted(item.opens) .. "]")
    return function(limit, piece, reversed)
      return step(limit - 1, piece, reversed) - 1
    end
  end
  return function(limit, piece)
    local at = 1
    for _, stride in ipairs(strides) do
      local _, last = find(piece, stride, at)
      while last and last < limit do
        at = last + 1
        _, last = find(piece, stride, at)
      end
    end
    return min(limit, (find(piece, item.opens, at, true) or limit) - 1)
  end
end

local function step_of(item, rest)
  local kind = item.kind
  if kind == "single" or kind == "optional" then
    return before_byte
  elseif kind == "least" and rest then
    return before_lazy_run(item.class, rest)
  elseif kind == "least" or kind == "most" then
    return before_run(item.class)
  elseif kind == "balance" then
    return before_open_pair(item)
  elseif kind == "again" then
    return before_everything
  end
end

local function is_wildcard(item)
  return item.kind == "least" and item.class == "."
end

local function steps_of(entry)
  local steps = {}
  local rest = "" -- the later items of the section without captures, while they are only classes
  for position = #entry.items, 1, -1 do
    local item = entry.items[position]
    if item.kind == "again" then -- reaches no further than the items of its capture would
      local is_inside = false
      for earlier = position - 1, 1, -1 do
        local other = entry.items[earlier]
        if other.index == item.index and other.kind ~= "again" then
          is_inside = other.kind == "close"
        elseif is_inside then
          steps[#steps + 1] = step_of(other)
        end
      end
    else
      steps[#steps + 1] = step_of(item, rest)
    end
    if is_wildcard(item) then
      rest = ""
    elseif item.kind ~= "open" and item.kind ~= "close" then
      local source = items.source_of(item)
      rest = rest and source and source .. rest
    end
  end
  if entry.sections and not entry.anchored then
    steps[#steps + 1] = before_lazy_run(".", rest)
  end
  return steps
end

-- --- windows -----------------------------------------------------------------------------------------

-- Splits a pattern at each `.-`, if it has one and consists only of classes and captures.
local function sections_of(entry)
  local sections = {{items = {}, anchored = entry.anchored}}
  for _, item in ipairs(entry.items) do
    if is_wildcard(item) then
      sections[#sections + 1] = {items = {}}
    elseif items.source_of(item) or item.kind == "open" or item.kind == "close" then
      insert(sections[#sections].items, item)
    else
      return nil
    end
  end
  for _, section in ipairs(sections) do
    items.measure(section)
  end
  return sections[2] and sections
end

-- Returns the work in a window, by `work_of` and its size, or by `work_in` and its bytes.
local function window_work(entry, bound, extent)
  local sections, work = entry.sections, 0
  if not sections then
    return bound(entry, extent)
  end
  for position = 1, #sections do
    work = work + bound(sections[position], extent)
  end
  return work
end

-- Adds to an entry what its windows need. `window_max` comes last, because a script may be aborted here.
local function prepare(entry)
  local size = not entry.unit and 0 or entry.anchored and CHARGED_BYTES_MAX or WINDOW_MAX
  entry.sections = entry.unit and not entry.linear and sections_of(entry)
  while size >= WINDOW_MIN and window_work(entry, work_of, size) > WINDOW_WORK_MAX do
    size = floor(size * 0.8)
  end
  for _, item in ipairs(entry.items) do
    entry.has_frontier = entry.has_frontier or item.kind == "frontier"
    entry.has_position = entry.has_position or entry.marks[item.index] == "position"
  end
  entry.is_inspected = size < WINDOW_MIN -- no useful size is safe for all contents
  entry.window_max = entry.is_inspected and INSPECTED_MAX or size
end

local function with_captures(first, last, _, _, ...)
  return first, last, ...
end

-- As string.find in a window, but position captures count from the start of the text.
local function find_with_positions(piece, window, at)
  local source, marks, offset = window.entry.source, window.entry.marks, window.offset
  local first, last, one, two = find(piece, source, at)
  if not first or first > window.limit then
    return nil
  elseif not two then
    return first, last, one + offset
  elseif marks[3] then
    return with_captures(first, last, find(window.text, source, first + offset))
  end
  return first, last, marks[1] == "text" and one or one + offset, marks[2] == "text" and two or two + offset
end

-- Returns a window for the native matcher, unless it would cost too much or gain too little.
local function native_window(entry, text, from, size)
  local offset = entry.has_frontier and from > 1 and from - 2 or from - 1 -- %f reads the byte before
  local piece = sub(text, offset + 1, offset + size)
  local work = entry.is_inspected and window_work(entry, work_in, piece) or window_work(entry, work_of, size)
  if work > WINDOW_WORK_MAX then
    return nil
  end
  local cost, limit, reversed = work / 4, #piece + 1, nil
  if entry.anchored or not entry.linear then -- the bound is far above the usual work
    cost = min(cost / 16, CHECKPOINT_COST)
  end
  charge(cost)
  if offset + size < #text or entry.sections then
    local steps = entry.steps or steps_of(entry)
    entry.steps, limit, reversed = steps, #piece, reverse(piece)
    for position = 1, #steps do
      limit = limit > 0 and steps[position](limit, piece, reversed) or 0
      if position % 4 == 0 and entry.is_inspected then -- a step may cost as much as a search
        charge(cost)
      end
    end
    local is_excess_cheap = entry.linear or entry.sections or size - limit <= EXCESS_MAX + #steps
    if limit <= 1 + #piece / 4 or not is_excess_cheap then
      return nil
    end
  end
  local window = {
    entry = entry, text = text, from = from, size = size, piece = piece, offset = offset, limit = limit,
    find = find, pattern = entry.source, rate = entry.anchored and cost or cost / size, reversed = reversed,
    is_native = true,
  }
  if entry.has_position then
    window.find, window.pattern = find_with_positions, window
  end
  return window
end

-- Returns the window for matches that start at `from` or later; `previous` is the one before, if any.
--
-- `window.find(window.piece, window.pattern, at)` searches it like string.find. Its positions and its
-- `limit` are `offset` less than those in the text. `rate` is the cost of each position that is tried.
local function window_at(entry, text, from, previous)
  if not entry.window_max then
    prepare(entry)
  end
  local size = previous and min(previous.size * 2, entry.window_max) or WINDOW_MIN
  local is_costly = entry.is_inspected or entry.sections -- to set up, which one search does not repay
  local window = entry.unit and (previous or not is_costly) and native_window(entry, text, from, size)
  if not window then
    window = {
      entry = entry, text = text, from = from, size = size, piece = text, offset = 0,
      limit = min(from + (previous and MATCHER_BYTES or size), #text + 1), find = matcher.find, rate = 0,
    }
    window.pattern = window
  end
  return window
end

-- Returns the first window after this one that has a match from `from` on, and where in it that starts.
local function next_window(window, from)
  local entry, text = window.entry, window.text
  while from <= #text + 1 do
    window = window_at(entry, text, from, window)
    local first = window.find(window.piece, window.pattern, from - window.offset)
    if first and first <= window.limit then
      return window, first
    end
    from = window.offset + window.limit + 1
  end
end

-- Returns the class of the bytes past which no match continues, or false.
local function boundary_of(entry)
  local inner = {}
  for _, item in ipairs(entry.items) do
    if item.kind == "balance" then
      return false
    elseif item.class then
      inner[#inner + 1] = item
    elseif item.kind == "again" then
      inner[#inner + 1] = {class = items.class_of("")} -- repeats only bytes of earlier items
    end
  end
  local last = inner[#inner]
  if last and (last.kind == "single" or last.kind == "optional") then
    inner[#inner] = nil
  end
  charge(64 * entry.unit)
  local bytes = items.without(items.ALL_BYTES, inner)
  return bytes ~= "" and items.class_of(bytes)
end

-- Returns a position near the limit at which a gsub from the window's start makes an attempt. All its
-- earlier attempts are within the limit. The window is native, not the last, and has `count` matches.
local function cut_of(window, count)
  local entry, piece, limit = window.entry, window.piece, window.limit
  if entry.boundary == nil then
    entry.boundary = boundary_of(entry)
  end
  local place = entry.boundary and find(window.reversed, entry.boundary, #piece + 1 - limit)
  local at, source = place and #piece + 2 - place or 1, entry.source
  if at > 1 + limit / 2 then
    return at
  end
  local certain = count - (#piece + 1 - limit) -- at least so many matches start within the limit
  if certain > 0 and not find(piece, MARKER, 1, true) then -- skip them natively
    at = #piece + 2 - find(reverse((gsub(piece, source, MARKER, certain))), MARKER, 1, true)
  end
  while at <= limit do
    local first, last = find(piece, source, at)
    if not first or first > limit then
      return limit + 1
    end
    at = last < first and first + 1 or last + 1
  end
  return at
end

-- --- single searches ---------------------------------------------------------------------------------

-- The latest window of each entry, for loops of find or match. Weak, so that it retains no text.
local latest = setmetatable({}, {__mode = "v"})

-- Takes the result of a search in a window from `at`, and continues in the next windows if it must.
local function conclude(window, at, first, last, ...)
  local offset = window.offset
  if first and first <= window.limit then
    local work = window.rate * (first - at + 1) + (last - first + 1) * (window.entry.unit or 0) / 4
    if work > UNCHARGED then
      charge(work)
    end
    return first + offset, last + offset, ...
  end
  local entry = window.entry
  if entry.anchored then
    if window.rate > UNCHARGED then
      charge(window.rate)
    end
    return nil
  end
  charge(window.rate * (window.size - at + 1))
  window, at = next_window(window, offset + window.limit + 1)
  if not window then
    return nil
  end
  latest[entry] = window
  return conclude(window, at, window.find(window.piece, window.pattern, at))
end

-- Returns where the next match begins and ends and its captures, as string.find.
local function search(entry, text, from)
  local length = #text - from + 1
  if entry.forward and entry.unit * length <= (entry.anchored and ANCHORED_WORK_MAX or LINEAR_WORK_MAX) then
    return charged(entry.unit, from, entry.anchored and 1 or length, find(text, entry.source, from))
  end
  local window = latest[entry]
  if window and (window.text ~= text or from < window.from) then
    window = nil
  end
  if not window or from > window.offset + window.limit then
    local cost = (from == 1 or length <= CHARGED_BYTES_MAX) and cost_of(entry, length)
    if cost then
      charge(cost)
      return find(text, entry.source, from)
    end
    local is_adjacent = window and from <= window.offset + window.limit + WINDOW_MIN
    window = window_at(entry, text, from, is_adjacent and window)
    latest[entry] = window
  end
  local at = from - window.offset
  return conclude(window, at, window.find(window.piece, window.pattern, at))
end

local function search_plain(text, needle, from)
  local lead = #needle <= NEEDLE_MAX and needle or sub(needle, 1, NEEDLE_MAX)
  repeat
    local first, last = find(text, lead, from, true)
    charge_bytes((first or #text) - from)
    if not first then
      return nil
    elseif #needle <= NEEDLE_MAX then
      return first, last
    end
    last = first + #needle - 1
    if last > #text then
      return nil
    end
    charge_bytes(#needle)
    if sub(text, first, last) == needle then
      return first, last
    end
    from = first + 1
  until false
end

return {
  search = search, search_plain = search_plain, cost_of = cost_of, window_at = window_at, cut_of = cut_of,
  next_window = next_window, count_simple = matcher.count_simple, charge_bytes = charge_bytes,
  forget = matcher.forget,
}
