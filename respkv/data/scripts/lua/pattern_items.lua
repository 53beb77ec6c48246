-- What a pattern of string.find and its kin consists of, how much work of Lua's own matcher it may be,
-- and errors that are worded like those of Lua's native functions.

local byte, char, find, gsub, match, sub = string.byte, string.char, string.find, string.gsub, string.match, string.sub
local error, getinfo, ipairs, pcall, tonumber = error, debug.getinfo, ipairs, pcall, tonumber

local CAPTURES_MAX = 32
local CHOICES_MAX = 1000 -- items of one pattern that may be matched in several ways
local CACHED_MAX = 100
local UNIT_MAX = 1000 -- work per place in the text, beyond which Lua's own matcher is not used
local CLASS_BYTES_MAX, FOLLOWERS_MAX = 100, 8 -- longer classes, or more of them, are not compared
local OWN = { -- chunks
  patterns = true, pattern_items = true, pattern_matcher = true, pattern_search = true, sandbox = true,
}

-- --- errors ------------------------------------------------------------------------------------------

local NO_MEMORY = "not enough memory" -- Lua's error for a failed allocation, which has no position

local function complain(text)
  if text == NO_MEMORY then
    error(text, 0)
  end
  local level = 2
  local info
  repeat
    info = getinfo(level, "Sl")
    level = level + 1
  until not info or (not OWN[info.short_src] and info.what ~= "tail")
  if info and info.currentline > 0 then
    text = info.short_src .. ":" .. info.currentline .. ": " .. text
  end
  error(text, 0)
end

-- Raises what Lua's own function says of arguments that are wrong.
local function refuse(native, ...)
  local info = getinfo(2, "n")
  local _, problem = pcall(native, ...)
  complain((gsub(problem, "bad argument #(%d+) to '%?'", function(number)
    if info.namewhat == "method" then
      number = number - 1
    end
    if number == 0 then
      return "calling '" .. info.name .. "' on bad self"
    end
    return "bad argument #" .. number .. " to '" .. (info.name or "?") .. "'"
  end)))
end

-- --- parsing -----------------------------------------------------------------------------------------

-- Returns the position after a class of characters, or nil and what is wrong with it.
local function class_end(pattern, at)
  local first = sub(pattern, at, at)
  if first == "%" then
    if at == #pattern then
      return nil, "malformed pattern (ends with '%')"
    end
    return at + 2
  elseif first ~= "[" then
    return at + 1
  end
  at = at + 1
  if sub(pattern, at, at) == "^" then
    at = at + 1
  end
  repeat
    if at > #pattern then
      return nil, "malformed pattern (missing ']')"
    end
    at = at + (sub(pattern, at, at) == "%" and at < #pattern and 2 or 1)
  until sub(pattern, at, at) == "]"
  return at + 1
end

-- Returns the character that a class stands for, if it is but one.
local function literal_of(class)
  if #class == 1 then
    return class ~= "." and class or nil
  end
  return match(class, "^%%(%W)$")
end

local function quoted(literal)
  return find(literal, "^%p") and "%" .. literal or literal
end

local REPEATED = {["*"] = "most", ["+"] = "most", ["-"] = "least", ["?"] = "optional"}

-- Returns one item and the position after it; captures are numbered in `open` and `marks`.
local function parse_item(pattern, at, marks, open)
  local first, second = sub(pattern, at, at), sub(pattern, at + 1, at + 1)
  if first == "(" then
    if #marks == CAPTURES_MAX then
      return {kind = "wrong", text = "too many captures"}
    end
    local index = #marks + 1
    if second == ")" then
      marks[index] = "position"
      return {kind = "open", index = index}, at + 2
    end
    marks[index] = "unfinished"
    open[#open + 1] = index
    return {kind = "open", index = index}, at + 1
  elseif first == ")" then
    local index = open[#open]
    if not index then
      return {kind = "wrong", text = "invalid pattern capture"}
    end
    open[#open] = nil
    marks[index] = "text"
    return {kind = "close", index = index}, at + 1
  elseif first == "%" and second == "b" then
    if at + 3 > #pattern then
      return {kind = "wrong", text = "unbalanced pattern"}
    end
    return {kind = "balance", opens = sub(pattern, at + 2, at + 2), closes = sub(pattern, at + 3, at + 3)},
      at + 4
  elseif first == "%" and find(second, "^%d") then
    local index = tonumber(second)
    if not marks[index] or marks[index] == "unfinished" then
      return {kind = "wrong", text = "invalid capture index"}
    end
    return {kind = "again", index = index, position = marks[index] == "position"}, at + 2
  elseif first == "$" and at == #pattern then
    return {kind = "finish"}, at + 1
  end
  local frontier = first == "%" and second == "f"
  if frontier then
    at = at + 2
    if sub(pattern, at, at) ~= "[" then
      return {kind = "wrong", text = "missing '[' after '%f' in pattern"}
    end
  end
  local after, problem = class_end(pattern, at)
  if not after then
    return {kind = "wrong", text = problem}
  end
  local class = sub(pattern, at, after - 1)
  local literal = literal_of(class)
  if literal then
    class = quoted(literal)
  end
  if frontier then
    return {kind = "frontier", class = class}, after
  end
  local sign = sub(pattern, after, after)
  if REPEATED[sign] then
    return {kind = REPEATED[sign], class = class, literal = literal, some = sign == "+"}, after + 1
  end
  return {kind = "single", class = class, literal = literal}, after
end

local QUANTIFIERS = {single = "", optional = "?", least = "-", most = "*"}

-- Returns the source of an item that is a class, with or without a quantifier.
local function source_of(item)
  local quantifier = item.some and "+" or QUANTIFIERS[item.kind]
  return quantifier and item.class .. quantifier
end

-- --- sets of bytes -----------------------------------------------------------------------------------

local ALL_BYTES = ""
for code = 0, 255 do
  ALL_BYTES = ALL_BYTES .. char(code)
end

local members, members_count = {}, 0 -- results of `bytes_of`

-- Returns the bytes of a class, in ascending order.
local function bytes_of(class)
  if not members[class] then
    if members_count >= CACHED_MAX then
      members, members_count = {}, 0
    end
    members[class], members_count = gsub(ALL_BYTES, "(" .. class .. "*).?", "%1"), members_count + 1
  end
  return members[class]
end

-- Returns `bytes` without those that one of the items matches.
local function without(bytes, items)
  for _, item in ipairs(items) do
    bytes = gsub(bytes, item.class, "")
  end
  return bytes
end

local ESCAPED = {[0] = "%z", [37] = "%%", [45] = "%-", [93] = "%]", [94] = "%^"} -- cannot delimit a range

-- Returns a class of these bytes, which are in ascending order.
local function class_of(bytes)
  local codes, ranges, first = {byte(bytes, 1, -1)}, "", 1
  while codes[first] do
    local last, range = first, ESCAPED[codes[first]]
    if not range then
      while codes[last + 1] == codes[last] + 1 do
        last = last + 1
      end
      while ESCAPED[codes[last]] do
        last = last - 1
      end
      range = char(codes[first]) .. "-" .. char(codes[last])
    end
    ranges, first = range .. ranges, last + 1
  end
  return ranges == "" and "[^%z%Z]" or "[" .. ranges .. "]"
end

-- Returns the items that can match the first byte after item `position`. The rest of the pattern fails
-- at any other byte. Returns nil if that is not known.
local function followers_of(items, position)
  local followers = {}
  for later = position + 1, #items do
    local item = items[later]
    local kind = item.kind
    if kind == "finish" then
      return followers
    elseif kind ~= "open" and kind ~= "close" then
      if kind == "balance" then
        item = {kind = "single", class = quoted(item.opens), literal = item.opens}
      elseif kind == "again" and item.lead then
        item = {kind = "single", class = item.lead.class, literal = item.lead.literal, index = item.index}
      end
      if not item.class or #item.class > CLASS_BYTES_MAX or #followers == FOLLOWERS_MAX then
        return nil
      end
      followers[#followers + 1] = item
      if item.some or item.kind == "single" or kind == "frontier" then
        return followers
      end
    end
  end
end

-- --- bounds of the native matcher's work -------------------------------------------------------------

local function weight_of(item)
  return item.class and sub(item.class, 1, 1) == "[" and #item.class or 1
end

local SURE = {open = true, close = true, most = true, least = true, optional = true} -- these never fail

-- Bounds the work of Lua's own matcher on `length` bytes; see work_of. Each repetition multiplies the
-- ways to go on, unless only one of them can succeed, or nothing that may fail comes after it.
local function measure(entry)
  local items, last = entry.items, 0
  for position, item in ipairs(items) do
    if item.kind == "wrong" then
      return
    elseif item.some or not SURE[item.kind] then
      last = position
    end
  end
  local unit, scans, degree, choices = 1, 0, entry.anchored and 0 or 1, 1
  local starts_only = degree
  for position, item in ipairs(items) do
    local kind = item.kind
    local cost = weight_of(item)
    unit = unit + cost
    if position <= last then
      if kind == "optional" then
        choices = choices * 2
      elseif item.certain or kind == "balance" or kind == "again" then
        scans = scans + cost + (item.retry_weight or 0)
      elseif kind == "least" or kind == "most" and position < last then
        degree = degree + 1
      end
    end
  end
  if unit * choices <= UNIT_MAX and not entry.unfinished then
    entry.unit, entry.scans, entry.degree = unit * choices, scans * choices, degree
    entry.linear = degree + (scans > 0 and 1 or 0) < 2
    entry.forward = scans == 0 and degree == starts_only -- looks at nothing after the match
  end
end

-- Marks repetitions that can only end with their run, because nothing that they repeat may follow. The
-- native matcher still tries the followers at each byte, which `retry_weight` accounts for.
local function mark_certain(items)
  for position, item in ipairs(items) do
    local is_repeated = item.kind == "most" or item.kind == "least" and item.class ~= "."
    local followers = is_repeated and #item.class <= UNIT_MAX and followers_of(items, position)
    if followers then
      local is_certain, weight = true, 0
      for _, follower in ipairs(followers) do
        is_certain = is_certain and not find(follower.literal or bytes_of(follower.class), item.class)
        weight = weight + weight_of(follower)
      end
      item.certain, item.retry_weight = is_certain, weight > 1 and weight - 1 or 0
    end
  end
end

local entries, entries_count = {}, 0 -- patterns seen in this run, parsed

-- Returns what is known of a pattern: its items, the marks of its captures, and bounds of its work.
local function entry_of(pattern)
  local entry = entries[pattern]
  if entry then
    return entry
  end
  local marks, open, items, leads = {}, {}, {}, {} -- leads: the items with which captures must begin
  local source = match(pattern, "^%Z*") -- to Lua it ends there
  local anchored = sub(source, 1, 1) == "^"
  local at, choices = anchored and 2 or 1, 0
  while at and at <= #source do
    local item, after = parse_item(source, at, marks, open)
    local kind, previous = item.kind, items[#items]
    items[#items + 1], at = item, after
    if kind == "again" then
      item.lead = leads[item.index]
    elseif previous and previous.kind == "open" and (kind == "single" or item.some) then
      leads[previous.index] = item
    end
    if kind == "most" or kind == "least" or kind == "optional" then
      choices = choices + 1
    end
  end
  if choices > CHOICES_MAX then
    complain("pattern too complex: at most 1000 items may repeat")
  end
  entry = {source = source, anchored = anchored, items = items, marks = marks, unfinished = #open > 0}
  mark_certain(items)
  measure(entry)
  if entries_count == CACHED_MAX then
    entries, entries_count = {}, 0
  end
  entries[pattern], entries_count = entry, entries_count + 1
  return entry
end

-- What one script leaves must not be there for the next.
local function forget()
  entries, entries_count = {}, 0
end

return {
  entry_of = entry_of, quoted = quoted, complain = complain, refuse = refuse, forget = forget, OWN = OWN,
  bytes_of = bytes_of, class_of = class_of, followers_of = followers_of, source_of = source_of, without = without,
  measure = measure, ALL_BYTES = ALL_BYTES, CLASS_BYTES_MAX = CLASS_BYTES_MAX, NO_MEMORY = NO_MEMORY,
}
