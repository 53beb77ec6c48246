-- The `bit` library: operations on 32-bit integers, as in Lua BitOp.

local guard, accelerator = ...

local floor, format, frexp, huge, select, sub, tonumber, upper
  = math.floor, string.format, math.frexp, math.huge, select, string.sub, tonumber, string.upper

local WORD = 2 ^ 32
local ROUNDING = 2 ^ 52 + 2 ^ 51 -- adding this rounds away the fraction

-- BOTH[one][other] is the bitwise AND of two bytes. A row is built on first use, one bit at a time.
local BOTH = setmetatable({}, {__index = function(rows, one)
  local row, power = {[0] = 0}, 1
  while power < 256 do
    local common = one % (2 * power) >= power and power or 0
    for other = 0, power - 1 do
      row[power + other] = row[other] + common
    end
    power = 2 * power
  end
  rows[one] = row
  return row
end})

local HEX = {} -- two digits, by byte
for code = 0, 255 do
  HEX[code] = format("%02x", code)
end

local POWERS, MODULI = {}, {} -- 2 ^ count by a shift's count, and by the mask of that many low bits
for count = 0, 31 do
  POWERS[count], MODULI[2 ^ count - 1] = 2 ^ count, 2 ^ count
end

-- Returns the 32 bits of argument `place`: the low word of the double that is its sum with ROUNDING. From 2 ^ 51
-- on, that sum has another exponent, so they are not the number's own low bits.
local function bits_of(name, place, value, given)
  local number = tonumber(value)
  if not number then
    guard.wrong_type(place, name, "number", value, given)
  elseif number ~= number or number == huge or number == -huge then
    return 0
  elseif number > -2 ^ 51 and number < 2 ^ 51 then
    return (number + ROUNDING) % WORD
  end
  local part = frexp(number + ROUNDING)
  return (part < 0 and -part or part) * 2 ^ 53 % WORD
end

local function signed(bits)
  return bits >= 2 ^ 31 and bits - WORD or bits
end

-- Each function first tries its usual arguments, integers between -2 ^ 51 and 2 ^ 51, with as few calls as it can:
-- two calls cost as much as the whole function does in Redis. `tonumber` is cheaper than `type`, and arithmetic
-- converts strings as it does. A comparison does not, so the range is checked by the square.

-- AND, OR and XOR are each `sums` times the sum of two words, plus `commons` times their common bits.
local function fold(name, sums, commons)
  local function folded(...)
    local one, other = ...
    if select("#", ...) == 2 and tonumber(one) and one % 1 == 0 and one * one < 2 ^ 102 then
      local modulus = MODULI[other]
      if modulus and sums == 0 then
        return one % modulus
      elseif tonumber(other) and other % 1 == 0 and other * other < 2 ^ 102 then
        local rows, one_8, other_8, one_16, other_16 = BOTH, one % 256, other % 256, one % 2 ^ 16, other % 2 ^ 16
        local common = rows[one_8][other_8] + rows[(one_16 - one_8) / 256][(other_16 - other_8) / 256] * 256
        one, other = one % 2 ^ 32, other % 2 ^ 32
        if other ~= other_16 then
          local one_24, other_24 = one % 2 ^ 24, other % 2 ^ 24
          common = common + rows[(one_24 - one_16) / 2 ^ 16][(other_24 - other_16) / 2 ^ 16] * 2 ^ 16
            + rows[(one - one_24) / 2 ^ 24][(other - other_24) / 2 ^ 24] * 2 ^ 24
        end
        local bits = sums * (one + other) + commons * common
        return bits < 2 ^ 31 and bits or bits - 2 ^ 32
      end
    end
    local given = select("#", ...)
    local bits = signed(bits_of(name, 1, one, given))
    for place = given, 2, -1 do -- the order decides which argument an error names
      bits = folded(bits, bits_of(name, place, (select(place, ...)), given))
    end
    return bits
  end
  return folded
end

-- Returns the 32 bits of a shift's first argument, and 2 to the power of its second.
local function shift_arguments(name, ...)
  local value, count = ...
  local power = POWERS[count]
  if power and tonumber(value) and value % 1 == 0 and value * value < 2 ^ 102 then
    return value % WORD, power
  end
  local given = select("#", ...)
  return bits_of(name, 1, value, given), 2 ^ (bits_of(name, 2, count, given) % 32)
end

local function lshift(...)
  local value, count = ...
  local power = POWERS[count]
  if not (power and tonumber(value) and value % 1 == 0 and value * value < 2 ^ 102) then
    value, power = shift_arguments("lshift", ...)
  end
  value = value % 2 ^ 32 * power % 2 ^ 32
  return value < 2 ^ 31 and value or value - 2 ^ 32
end

local function rshift(...)
  local value, count = ...
  local power = POWERS[count]
  if not (power and tonumber(value) and value % 1 == 0 and value * value < 2 ^ 102) then
    value, power = shift_arguments("rshift", ...)
  end
  value = value % 2 ^ 32 / power
  return value < 2 ^ 31 and value - value % 1 or value - 2 ^ 32
end

local function shift(name, operation)
  return function(...)
    local bits = operation(shift_arguments(name, ...))
    return bits >= 2 ^ 31 and bits - WORD or bits
  end
end

local function rotated(bits, power)
  local moved = bits * power
  return moved % WORD + floor(moved / WORD)
end

local function of_one(name, operation)
  return function(...)
    local value = ...
    local bits = operation(
      tonumber(value) and value % 1 == 0 and value * value < 2 ^ 102 and value % WORD
        or bits_of(name, 1, value, select("#", ...))
    )
    return bits >= 2 ^ 31 and bits - WORD or bits
  end
end

local library = {
  tobit = of_one("tobit", function(bits)
    return bits
  end),
  bnot = of_one("bnot", function(bits)
    return WORD - 1 - bits
  end),
  bswap = of_one("bswap", function(bits)
    return bits % 256 * 2 ^ 24 + floor(bits / 256) % 256 * 2 ^ 16 + floor(bits / 2 ^ 16) % 256 * 256 + floor(bits / 2 ^ 24)
  end),
  band = fold("band", 0, 1),
  bor = fold("bor", 1, -1),
  bxor = fold("bxor", 1, -2),
  lshift = lshift,
  rshift = rshift,
  arshift = shift("arshift", function(bits, power)
    return floor(signed(bits) / power) % WORD
  end),
  rol = shift("rol", rotated),
  ror = shift("ror", function(bits, power)
    return rotated(bits, WORD / power % WORD + (power == 1 and 1 or 0))
  end),
  tohex = function(...)
    local given, value, digits = select("#", ...), ...
    if given == 1 and tonumber(value) and value % 1 == 0 and value * value < 2 ^ 102 then
      local low, middle, high = value % 256, value % 2 ^ 16, value % 2 ^ 24
      return HEX[(value % 2 ^ 32 - high) / 2 ^ 24] .. HEX[(high - middle) / 2 ^ 16] .. HEX[(middle - low) / 256] .. HEX[low]
    end
    local bits = bits_of("tohex", 1, value, given)
    local count = given == 1 and 8 or signed(bits_of("tohex", 2, digits, given))
    local text = format("%08x", bits)
    local width = count < 0 and -count or count
    return sub(count < 0 and upper(text) or text, width >= 8 and 1 or 9 - width)
  end,
}

for name, general in next, library do
  local native = accelerator and accelerator[name]
  if native then
    library[name] = function(...)
      return native(...) or general(...)
    end
  end
end

return library
