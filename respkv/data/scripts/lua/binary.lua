-- Converts between numbers and big-endian bytes, for the cmsgpack and struct libraries.

local byte, char, reverse, sub = string.byte, string.char, string.reverse, string.sub
local find, tostring = string.find, tostring
local floor, frexp, huge, ldexp = math.floor, math.frexp, math.huge, math.ldexp

local binary = {}

-- Returns the bytes of two unsigned 32-bit words.
local function two_words(top, rest)
  local a, b, c, d, e, f = top % 2 ^ 24, top % 2 ^ 16, top % 256, rest % 2 ^ 24, rest % 2 ^ 16, rest % 256
  return char(
    (top - a) / 2 ^ 24, (a - b) / 2 ^ 16, (b - c) / 256, c, (rest - d) / 2 ^ 24, (d - e) / 2 ^ 16, (e - f) / 256, f
  )
end

-- Returns an integer's low `size` bytes, at most 8; negative integers in two's complement.
function binary.integer(number, size)
  local rest = number % 2 ^ 32
  if size > 4 then
    local bytes = two_words((number - rest) / 2 ^ 32 % 2 ^ 32, rest)
    return size == 8 and bytes or sub(bytes, 9 - size)
  end
  local low, middle, high = rest % 256, rest % 2 ^ 16, rest % 2 ^ 24
  local bytes = char((rest - high) / 2 ^ 24, (high - middle) / 2 ^ 16, (middle - low) / 256, low)
  return size == 4 and bytes or sub(bytes, 5 - size)
end

-- Decodes an integer from up to 8 bytes.
function binary.to_integer(bytes, is_signed)
  local size = #bytes
  local rest, top = 0, 0
  if size == 4 or size == 8 then
    local a, b, c, d, e, f, g, h = byte(bytes, 1, 8)
    rest = ((a * 256 + b) * 256 + c) * 256 + d
    if e then
      top, rest = rest, ((e * 256 + f) * 256 + g) * 256 + h
    end
  else
    for position = size > 4 and size - 3 or 1, size do
      rest = rest * 256 + byte(bytes, position)
    end
    for position = 1, size - 4 do
      top = top * 256 + byte(bytes, position)
    end
  end
  if is_signed and size > 0 and byte(bytes, 1) >= 128 then
    if size > 4 then
      top = top - 256 ^ (size - 4)
    else
      rest = rest - 256 ^ size
    end
  end
  return top * 2 ^ 32 + rest
end

-- Rounds to the nearest integer, ties to even.
local function rounded(number)
  local whole = floor(number)
  local rest = number - whole
  return (rest > 0.5 or rest == 0.5 and whole % 2 == 1) and whole + 1 or whole
end

local function pack(number, size, exponent_bits, fraction_bits)
  local sign = (number < 0 or 1 / number < 0 or number ~= number and find(tostring(number), "^-")) and 1 or 0
  local exponent_max, bias = 2 ^ exponent_bits - 1, 2 ^ (exponent_bits - 1) - 1
  local exponent, fraction
  if number ~= number then
    exponent, fraction = exponent_max, 2 ^ (fraction_bits - 1)
  elseif number == huge or number == -huge then
    exponent, fraction = exponent_max, 0
  elseif number == 0 then
    exponent, fraction = 0, 0
  else
    local part, power = frexp(sign == 1 and -number or number)
    exponent = power - 1 + bias
    if exponent > 0 then
      fraction = rounded((part * 2 - 1) * 2 ^ fraction_bits)
    else
      exponent, fraction = 0, rounded(ldexp(part, power + bias - 1 + fraction_bits))
    end
    if fraction == 2 ^ fraction_bits then
      exponent, fraction = exponent + 1, 0
    end
    if exponent >= exponent_max then
      exponent, fraction = exponent_max, 0
    end
  end
  if size == 4 then
    return binary.integer(sign * 2 ^ 31 + exponent * 2 ^ 23 + fraction, 4)
  end
  local top = sign * 2 ^ 31 + exponent * 2 ^ 20 + floor(fraction / 2 ^ 32)
  return two_words(top, fraction % 2 ^ 32)
end

-- `float` and `double` first try the numbers that need no rounding and have an ordinary exponent.

function binary.float(number)
  local part, power = frexp(number)
  local digits = (number < 0 and -part or part) * 2 ^ 24
  if digits > 0 and digits % 1 == 0 and power > -126 and power < 128 then
    return binary.integer((number < 0 and 2 ^ 31 or 0) + (power + 125) * 2 ^ 23 + digits, 4)
  end
  return pack(number, 4, 8, 23)
end

function binary.double(number)
  local part, power = frexp(number)
  local digits = (number < 0 and -part or part) * 2 ^ 53
  if digits > 0 and digits < huge and power > -1022 then
    local rest = digits % 2 ^ 32
    return two_words((number < 0 and 2 ^ 31 or 0) + (power + 1021) * 2 ^ 20 + (digits - rest) / 2 ^ 32, rest)
  end
  return pack(number, 8, 11, 52)
end

-- `top` has the bits of the sign and the exponent; `exponents` and `fractions` count the possible values.
local function unpack(top, fraction, exponents, fractions)
  local sign = top >= exponents and -1 or 1
  local exponent = top % exponents
  if exponent == exponents - 1 then
    if fraction == 0 then
      return sign * huge
    end
    return sign < 0 and 0 / 0 or -(0 / 0) -- the CPU produces a negative NaN for 0 / 0
  elseif exponent == 0 then
    return sign * ldexp(fraction / fractions, 2 - exponents / 2)
  end
  return sign * ldexp(1 + fraction / fractions, exponent + 1 - exponents / 2)
end

function binary.to_float(bytes)
  local a, b, c, d = byte(bytes, 1, 4)
  local high = b % 128
  return unpack(a * 2 + (b - high) / 128, (high * 256 + c) * 256 + d, 2 ^ 8, 2 ^ 23)
end

function binary.to_double(bytes)
  local a, b, c, d, e, f, g, h = byte(bytes, 1, 8)
  local high = b % 16
  local fraction = (((((high * 256 + c) * 256 + d) * 256 + e) * 256 + f) * 256 + g) * 256 + h
  return unpack(a * 16 + (b - high) / 16, fraction, 2 ^ 11, 2 ^ 52)
end

binary.reversed = reverse

return binary
