-- A pattern matcher in Lua, for searches that the native one might not finish in time. Each item becomes
-- a function that calls the next item's, so the hook that counts instructions can preempt a match.
--
-- `charge(steps)` counts towards the next checkpoint what Lua's functions do for this one; `items` is
-- what pattern_items.lua returns.

local charge, items = ...

local byte, char, find, sub = string.byte, string.char, string.find, string.sub
local ipairs, max, setmetatable, unpack = ipairs, math.max, setmetatable, unpack
local bytes_of, class_of, complain, followers_of, without
  = items.bytes_of, items.class_of, items.complain, items.followers_of, items.without

local CLASS_BYTES_MAX = items.CLASS_BYTES_MAX
local SHORTCUT_BYTES = 96 -- of the text, in which `shortcut_of` looks for a match
local PROBED_MAX = 6 -- captures that `count_simple` checks
local SCAN_WORK_MAX = 1e7 -- bytes of the text times bytes of a class, beyond which runs are scanned in pieces
local SCAN_PIECE_MIN = 32
local UNCHARGED = 32 -- native work that is about that of the instructions around it

local subject, size, scan -- of the current search; `scan` is string.find or `scan_in_pieces`
local starts, ends = {}, {} -- of its captures

local function charge_bytes(count)
  if count > 16 then
    charge(count / 4)
  end
end

-- As string.find for a pattern of the form ^class*, with checkpoints.
local function scan_in_pieces(text, run, from)
  local at, length = from, SCAN_PIECE_MIN
  while true do
    local _, last = find(sub(text, at, at + length - 1), run)
    if last < length then
      return from, at + last - 1
    end
    charge(length * #run / 4)
    at, length = at + length, length * #run < SCAN_WORK_MAX / 1000 and length * 2 or length
  end
end

-- Returns the pattern for a run of a class.
local function run_of(entry, class)
  entry.widest = max(entry.widest, #class)
  return "^" .. class .. "*"
end

-- The characters of a class, by their codes; filled when asked.
local function set_of(class)
  return setmetatable({}, {__index = function(set, code)
    local is = code ~= nil and find(char(code), class) ~= nil
    if code then
      set[code] = is
    end
    return is
  end})
end

-- Returns the class of the bytes of `class` at which all `followers` fail, if that is known.
local function skipped_class(class, followers)
  if not followers or #class > CLASS_BYTES_MAX then
    return nil
  elseif class == "." and #followers == 1 and followers[1].literal then
    return "[^" .. followers[1].class .. "]"
  end
  charge(500 * (#followers + 1))
  return class_of(without(bytes_of(class), followers))
end

local make = {} -- functions that take a position and return where the match ends, by kind of item

function make.single(item, after)
  local set = set_of(item.class)
  return function(at)
    if set[byte(subject, at)] then
      return after(at + 1)
    end
  end
end

function make.optional(item, after)
  local set = set_of(item.class)
  return function(at)
    if set[byte(subject, at)] then
      local found = after(at + 1)
      if found then
        return found
      end
    end
    return after(at)
  end
end

function make.most(item, after, entry, followers)
  local run, weight = run_of(entry, item.class), #item.class / 4
  local least, certain = item.some and 1 or 0, item.certain
  local skipped = not certain and skipped_class(".", followers)
  local is_skipped = skipped and set_of(skipped)
  return function(at)
    local _, last = scan(subject, run, at)
    local work = (last - at + 2) * weight
    if work > UNCHARGED then
      charge(work)
    end
    if certain then
      return last + 1 >= at + least and after(last + 1)
    end
    for place = last + 1, at + least, -1 do
      if not (is_skipped and is_skipped[byte(subject, place)]) then
        local found = after(place)
        if found then
          return found
        end
      end
    end
  end
end

-- `.-` before a literal or a back reference: a plain search for its first byte is the fastest scan.
local function up_to(follower, after)
  local literal, index = follower.literal, follower.index
  return function(at)
    local needle = literal or sub(subject, starts[index], starts[index])
    while true do
      local place = find(subject, needle, at, true)
      charge_bytes(((place or size) - at) / 16)
      local found = place and after(place)
      if found or not place then
        return found
      end
      at = place + 1
    end
  end
end

function make.least(item, after, entry, followers)
  local only = item.class == "." and followers and #followers == 1 and followers[1]
  if only and only.kind == "single" and (only.literal or only.index) then
    return up_to(only, after)
  end
  local set, skipped = item.class ~= "." and set_of(item.class), skipped_class(item.class, followers)
  local run, weight = skipped and run_of(entry, skipped), skipped and #skipped / 4
  return function(at)
    while true do
      if run then
        local _, last = scan(subject, run, at)
        if last - at > UNCHARGED then
          charge((last - at) * weight)
        end
        at = last + 1
      end
      local found = after(at)
      if found then
        return found
      elseif at > size or set and not set[byte(subject, at)] then
        return nil
      end
      at = at + 1
    end
  end
end

local function noting(places)
  return function(item, after)
    local index = item.index
    return function(at)
      places[index] = at
      return after(at)
    end
  end
end

make.open, make.close = noting(starts), noting(ends)

function make.again(item, after)
  local index = item.index
  if item.position then
    return function() end
  end
  return function(at)
    local length = ends[index] - starts[index]
    charge_bytes(length)
    if sub(subject, at, at + length - 1) == sub(subject, starts[index], ends[index] - 1) then
      return after(at + length)
    end
  end
end

function make.balance(item, after, entry)
  local opens, closes, pair = byte(item.opens), byte(item.closes), "^%b" .. item.opens .. item.closes
  local run = run_of(entry, "[^" .. items.quoted(item.opens) .. items.quoted(item.closes) .. "]")
  return function(at)
    if byte(subject, at) ~= opens then
      return nil
    elseif scan == find then
      local _, last = find(subject, pair, at)
      charge_bytes((last or size) - at)
      return last and after(last + 1)
    end
    local depth = 1
    repeat
      local _, last = scan(subject, run, at + 1)
      if last == size then
        return nil
      end
      at = last + 1
      depth = depth + (byte(subject, at) == closes and -1 or 1)
    until depth == 0
    return after(at + 1)
  end
end

function make.frontier(item, after)
  local set = set_of(item.class)
  return function(at)
    local before = at > 1 and byte(subject, at - 1) or 0
    if not set[before] and set[byte(subject, at) or 0] then
      return after(at)
    end
  end
end

function make.finish(_, after)
  return function(at)
    if at > size then
      return after(at)
    end
  end
end

function make.wrong(item)
  return function()
    complain(item.text)
  end
end

local function done(at)
  return at
end

local SIGNS = {open = "(", close = ")"}

-- Most matches end each lazy repetition at the first byte that may follow it. Returns a pattern for just
-- those, such as "^([^;]*);" for "(.-);", if the native matcher has only one way to match it. A match that
-- ends before the end of a part of the text is then also the match in the whole text.
local function shortcut_of(entry)
  local shortcut, is_lazy = "^", false
  if not entry.unit or entry.has_position then
    return nil
  end
  for position, item in ipairs(entry.items) do
    local later, followers = entry.items[position + 1], followers_of(entry.items, position)
    local text = items.source_of(item) or SIGNS[item.kind] or item.kind == "again" and "%" .. item.index
    if not text then
      return nil
    elseif item.kind == "least" or item.kind == "optional" then
      local skipped = skipped_class(item.class, followers)
      if not skipped or item.kind == "optional" and bytes_of(skipped) ~= bytes_of(item.class) then
        return nil
      elseif item.kind == "least" then
        text, is_lazy = skipped .. "*", true
      end
    elseif item.kind == "most" and not item.certain and later then
      return nil
    end
    shortcut = shortcut .. text
  end
  return is_lazy and shortcut
end

-- Returns a pattern that cannot backtrack, because it cannot fail: each required byte becomes an optional
-- capture, as in "%s*[^;]*(;?)" for "%s*(.-);". If no capture is empty, it ends where the match does.
local function probe_of(entry)
  local probe, required = "", 0
  for position, item in ipairs(entry.items) do
    local text = items.source_of(item) or SIGNS[item.kind] and ""
    if item.kind == "least" then
      local skipped = skipped_class(item.class, followers_of(entry.items, position))
      text = skipped and skipped .. "*"
    elseif item.kind == "single" or item.some then
      text, required = "(" .. item.class .. (item.some and "*)" or "?)"), required + 1
    end
    if not text then
      return nil
    end
    probe = probe .. text
  end
  return required >= 1 and required <= PROBED_MAX and probe
end

local function compile(entry)
  local body = done
  entry.widest = 8 -- a shorter class is scanned no faster
  for position = #entry.items, 1, -1 do
    local item = entry.items[position]
    body = make[item.kind](item, body, entry, followers_of(entry.items, position))
  end
  local skipped = not entry.anchored and skipped_class(".", followers_of(entry.items, 0))
  entry.gap = skipped and run_of(entry, skipped) -- no match starts in a gap
  entry.shortcut = shortcut_of(entry)
  entry.body = body -- last, because a script may be aborted here
end

-- Returns the captures from `index` on. The callers refuse to use an unfinished one.
local function captures(text, marks, index)
  local value = marks[index] == "text" and sub(text, starts[index], ends[index] - 1) or starts[index]
  if marks[index + 1] then
    return value, captures(text, marks, index + 1)
  end
  return value
end

-- As string.find, for a match of `window.entry` that starts at `window.limit` or before. If there is
-- none, the limit is extended over the following bytes at which none can start.
local function find_in(text, window, from)
  local entry, limit = window.entry, window.limit
  if not entry.body then
    compile(entry)
  end
  local body, gap, shortcut = entry.body, entry.gap, entry.shortcut
  subject, size, scan = text, #text, #text * entry.widest <= SCAN_WORK_MAX and find or scan_in_pieces
  while from <= limit do
    if gap then
      local _, last = scan(text, gap, from)
      if last - from > UNCHARGED then
        charge((last - from) * #gap / 4)
      end
      if last >= limit then
        window.limit = last
        break
      end
      from = last + 1
    end
    if shortcut then
      local found = {find(sub(text, from, from + SHORTCUT_BYTES - 1), shortcut)}
      charge(2 * #shortcut)
      if found[1] and found[2] < SHORTCUT_BYTES then
        subject = nil
        return from, from + found[2] - 1, unpack(found, 3)
      end
      shortcut = nil
    end
    local after = body(from)
    if after then
      subject = nil
      if entry.marks[1] then
        return from, after - 1, captures(text, entry.marks, 1)
      end
      return from, after - 1
    elseif entry.anchored then
      break
    end
    from = from + 1
  end
  subject = nil
  return nil
end

-- Counts up to `most` matches from the start of a part of a text, for as long as they need no backtracking.
-- Also returns the position after the last of them. The pattern is not anchored.
local function count_simple(entry, piece, most)
  if entry.counter == nil then
    compile(entry)
    local source = entry.shortcut and sub(entry.shortcut, 2) or entry.unit and probe_of(entry)
    entry.counter = source and (entry.gap or "^") .. source or false
  end
  local counter, is_probe, count, at = entry.counter, not entry.shortcut, 0, 1
  while counter and count < most do
    local _, last, a, b, c, d, e, f = find(piece, counter, at)
    if not last or last == #piece or is_probe and (a == "" or b == "" or c == "" or d == "" or e == "" or f == "") then
      charge(#counter * #piece / 128)
      break
    end
    count, at = count + 1, last + 1
  end
  return count, at
end

-- Releases the subject of an aborted search.
local function forget()
  subject = nil
end

return {find = find_in, count_simple = count_simple, charge_bytes = charge_bytes, forget = forget}
