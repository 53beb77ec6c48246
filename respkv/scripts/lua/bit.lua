-- The `bit` library: operations on 32-bit integers, as in Lua BitOp.

local guard = ...

local floor, format, huge, select, sub, tonumber, upper
  = math.floor, string.format, math.huge, select, string.sub, tonumber, string.upper

local WORD = 2 ^ 32
local ROUNDING = 2 ^ 52 + 2 ^ 51 -- adding this rounds away the fraction

local BOTH = {} -- bitwise AND of two 4-bit numbers
for one = 0, 15 do
  BOTH[one] = {}
  for other = 0, 15 do
    local common, power = 0, 1
    for _ = 1, 4 do
      if floor(one / power) % 2 == 1 and floor(other / power) % 2 == 1 then
        common = common + power
      end
      power = power * 2
    end
    BOTH[one][other] = common
  end
end

-- Returns the 32 bits of argument `place`.
local function bits_of(name, place, value, given)
  local number = tonumber(value)
  if not number then
    guard.wrong_type(place, name, "number", value, given)
  elseif number ~= number or number == huge or number == -huge then
    return 0
  elseif number > -2 ^ 51 and number < 2 ^ 51 then
    number = number + ROUNDING - ROUNDING
  end
  return number % WORD
end

local function signed(bits)
  return bits >= 2 ^ 31 and bits - WORD or bits
end

local function both(one, other)
  local common, power = 0, 1
  while one > 0 and other > 0 do
    local first, second = one % 16, other % 16
    common = common + BOTH[first][second] * power
    one, other, power = (one - first) / 16, (other - second) / 16, power * 16
  end
  return common
end

local function fold(name, operation)
  return function(...)
    local given = select("#", ...)
    local bits = bits_of(name, 1, (...), given)
    for place = 2, given do
      bits = operation(bits, bits_of(name, place, (select(place, ...)), given))
    end
    return signed(bits)
  end
end

local function shift(name, operation)
  return function(...)
    local value, count = ...
    local given = select("#", ...)
    local bits = bits_of(name, 1, value, given)
    return signed(operation(bits, 2 ^ (bits_of(name, 2, count, given) % 32)))
  end
end

local function rotated(bits, power)
  local moved = bits * power
  return moved % WORD + floor(moved / WORD)
end

local function of_one(name, operation)
  return function(...)
    return signed(operation(bits_of(name, 1, (...), select("#", ...))))
  end
end

return {
  tobit = of_one("tobit", function(bits)
    return bits
  end),
  bnot = of_one("bnot", function(bits)
    return WORD - 1 - bits
  end),
  bswap = of_one("bswap", function(bits)
    return bits % 256 * 2 ^ 24 + floor(bits / 256) % 256 * 2 ^ 16 + floor(bits / 2 ^ 16) % 256 * 256 + floor(bits / 2 ^ 24)
  end),
  band = fold("band", both),
  bor = fold("bor", function(one, other)
    return one + other - both(one, other)
  end),
  bxor = fold("bxor", function(one, other)
    return one + other - 2 * both(one, other)
  end),
  lshift = shift("lshift", function(bits, power)
    return bits * power % WORD
  end),
  rshift = shift("rshift", function(bits, power)
    return floor(bits / power)
  end),
  arshift = shift("arshift", function(bits, power)
    return floor(signed(bits) / power) % WORD
  end),
  rol = shift("rol", rotated),
  ror = shift("ror", function(bits, power)
    return rotated(bits, WORD / power % WORD + (power == 1 and 1 or 0))
  end),
  tohex = function(...)
    local value, digits = ...
    local given = select("#", ...)
    local bits = bits_of("tohex", 1, value, given)
    local count = digits == nil and 8 or signed(bits_of("tohex", 2, digits, given))
    local text = format("%08x", bits)
    local width = count < 0 and -count or count
    return sub(count < 0 and upper(text) or text, width >= 8 and 1 or 9 - width)
  end,
}
