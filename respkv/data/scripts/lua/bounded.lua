-- Preemptible versions of the string, table and math functions whose time or memory depends only on their
-- arguments: long work is split into pieces with checkpoints in between. Returns the libraries.

local guard, refuse, patterns = ...

local concat, insert, maxn, remove, sort = table.concat, table.insert, table.maxn, table.remove, table.sort
local floor, next, pairs, pcall, rawget, rawset, rep, select, sub, tonumber, type
  = math.floor, next, pairs, pcall, rawget, rawset, string.rep, select, string.sub, tonumber, type
local dump, format, gsub = string.dump, string.format, string.gsub
local charge, check, complain = guard.charge, guard.check, guard.complain

local PIECE = 65536 -- bytes or elements per call of a native function
local MOVED_MAX = 2000 -- elements that one native call may move
local SORTED_MAX = 200 -- elements that one native call may sort

local function copy(library)
  local members = {}
  for name, member in next, library do
    members[name] = member
  end
  return members
end

-- --- strings ----------------------------------------------------------------------------------------

local strings = copy(string)
for name, member in next, patterns do
  strings[name] = member
end

-- The sandbox's functions stand for C functions, and their code depends on the accelerator.
function strings.dump(...)
  local body = ...
  if type(body) ~= "function" then
    refuse(dump, ...)
  elseif not guard.is_of_script(body) then
    complain("unable to dump given function")
  end
  return dump(body)
end

-- Wraps `native`, a function that maps each character independently.
local function in_pieces(native, is_backwards)
  return function(...)
    local text = ...
    if type(text) ~= "string" or #text <= PIECE then
      local ok, result = pcall(native, ...)
      if not ok then
        refuse(native, ...)
      end
      return result
    end
    local pieces, count = {}, floor((#text + PIECE - 1) / PIECE)
    for position = 1, count do
      charge(5000)
      local piece = native(sub(text, (position - 1) * PIECE + 1, position * PIECE))
      pieces[is_backwards and count + 1 - position or position] = piece
    end
    return concat(pieces)
  end
end

strings.lower, strings.upper = in_pieces(string.lower), in_pieces(string.upper)
strings.reverse = in_pieces(string.reverse, true)

function strings.rep(...)
  local text, times = ...
  local number = tonumber(times)
  if not number or not (type(text) == "string" or type(text) == "number") then
    refuse(rep, ...)
  end
  text = type(text) == "number" and text .. "" or text
  number = guard.c_int(number)
  if number < 1 then
    return ""
  end
  if #text * number <= PIECE then
    return rep(text, number)
  elseif #text * number > guard.memory_max then
    guard.exceed()
  end
  guard.reserve(2 * #text * number) -- the pieces, and the result
  local out, left = {}, number
  local power = text
  while true do -- joins long pieces; the native function copies byte by byte
    charge(#power / 16 + 10)
    if left % 2 == 1 then
      out[#out + 1] = power
    end
    left = floor(left / 2)
    if left == 0 then
      return concat(out)
    end
    power = power .. power
  end
end

function strings.format(...)
  local size = 0
  for position = 1, select("#", ...) do
    local value = select(position, ...)
    size = size + (type(value) == "string" and #value or 0)
  end
  charge(size / 4)
  local ok, result = pcall(format, ...)
  if not ok then
    refuse(format, ...)
  end
  return result
end

-- --- tables -----------------------------------------------------------------------------------------

local tables = copy(table)

function tables.concat(...)
  local contents, between, first, last = ...
  if type(contents) ~= "table" then
    refuse(concat, ...)
  end
  local from, to = tonumber(first == nil and 1 or first), tonumber(last == nil and #contents or last)
  local size = (type(between) == "string" and #between or 0) + 1
  from, to = from and guard.c_int(from), to and guard.c_int(to)
  if not from or not to or to - from < PIECE / size then
    local ok, result = pcall(concat, ...)
    if not ok then
      refuse(concat, ...)
    end
    return result
  end
  local pieces, step = {}, floor(PIECE / size / 8) + 1
  for begin = from, to, step do
    charge(step * size)
    local ok, piece = pcall(concat, contents, between, begin, begin + step - 1 < to and begin + step - 1 or to)
    if not ok then
      complain(piece)
    end
    pieces[#pieces + 1] = piece
  end
  return tables.concat(pieces, between)
end

function tables.insert(...)
  local contents, place, value = ...
  local count = select("#", ...)
  if type(contents) ~= "table" or count < 2 or count > 3 or count == 3 and not tonumber(place) then
    refuse(insert, ...)
  elseif guard.contents_of[contents] then
    error("Attempt to modify a readonly table", 0)
  elseif count == 2 then
    return insert(contents, place)
  end
  place = guard.c_int(tonumber(place))
  local last = #contents + 1
  if last - place < MOVED_MAX then
    return insert(contents, place, value)
  end
  for position = last, place + 1, -1 do
    rawset(contents, position, rawget(contents, position - 1))
  end
  rawset(contents, place, value)
end

function tables.remove(...)
  local contents, place = ...
  if type(contents) ~= "table" or not (place == nil or tonumber(place)) then
    refuse(remove, ...)
  end
  local last = #contents
  place = place == nil and last or guard.c_int(tonumber(place))
  if last - place < MOVED_MAX or place < 1 then
    return remove(contents, place)
  end
  local removed = rawget(contents, place)
  for position = place, last - 1 do
    rawset(contents, position, rawget(contents, position + 1))
  end
  rawset(contents, last, nil)
  return removed
end

function tables.maxn(...)
  local contents = ...
  if type(contents) ~= "table" then
    refuse(maxn, ...)
  end
  local most = 0
  for key in next, contents do
    if type(key) == "number" and key > most then
      most = key
    end
  end
  return most
end

local function is_below(one, other)
  return one < other
end

function tables.sort(...)
  local contents, less = ...
  if type(contents) ~= "table" or not (less == nil or type(less) == "function") then
    refuse(sort, ...)
  end
  local ok, problem = pcall(sort, contents, less or #contents > SORTED_MAX and is_below or nil)
  if not ok then
    check()
    if problem == "invalid order function for sorting" then
      complain(problem)
    elseif less == nil and type(problem) == "string" then
      problem = gsub(problem, "^bounded:%d+: ", "")
    end
    error(problem, 0)
  end
end

function tables.foreach(...)
  local contents, visit = ...
  if type(contents) ~= "table" or type(visit) ~= "function" then
    refuse(table.foreach, ...)
  end
  for key, value in next, guard.contents_of[contents] or contents do
    local result = visit(key, value)
    if result ~= nil then
      return result
    end
  end
end

function tables.foreachi(...)
  local contents, visit = ...
  if type(contents) ~= "table" or type(visit) ~= "function" then
    refuse(table.foreachi, ...)
  end
  for position = 1, #contents do
    local result = visit(position, rawget(contents, position))
    if result ~= nil then
      return result
    end
  end
end

-- --- random numbers: POSIX lrand48, as in Redis, equal on all platforms --------------------------------

local numbers = copy(math)
local high, low = 0x1234AB, 0xCD330E -- 24 bits each

local function fraction()
  local product = 0xECE66D * low + 0xB -- by 0x5DEECE66D, in two parts: all products are exact
  high = (floor(product / 2 ^ 24) + 0xECE66D * high + 0x5DE * low) % 2 ^ 24
  low = product % 2 ^ 24
  return (high * 2 ^ 7 + floor(low / 2 ^ 17)) % 0x7FFFFFFF / 0x7FFFFFFF
end

local function seed(number)
  number = (number < 0 and -floor(-number) or floor(number)) % 2 ^ 32
  high, low = floor(number / 2 ^ 8), number % 2 ^ 8 * 2 ^ 16 + 0x330E
end

function numbers.randomseed(...)
  local number = tonumber((...))
  if not number then
    refuse(math.randomseed, ...)
  end
  seed(number > -2 ^ 63 and number < 2 ^ 63 and number or 0)
end

function numbers.random(...)
  local count = select("#", ...)
  local least, most = ...
  if count == 0 then
    return fraction()
  elseif count > 2 then
    complain("wrong number of arguments")
  end
  least, most = tonumber(least), tonumber(most)
  if not least or count == 2 and not most then
    refuse(math.random, ...)
  end
  if count == 1 then
    least, most = 1, least
  end
  least, most = floor(least), floor(most)
  if not (least <= most) then
    guard.wrong(count, "random", "interval is empty")
  end
  return floor(fraction() * (most - least + 1)) + least
end

return strings, tables, numbers, seed
